// SPDX-License-Identifier: Apache-2.0
import Glibc

/// Owns a file descriptor and closes it at the end of its life.
package final class Descriptor: Sendable {
    package let number: Int32

    /// Takes ownership of an open descriptor.
    package init(_ number: Int32) { self.number = number }

    deinit { close(number) }
}

/// Writes all bytes, without a buffer.
///
/// - Parameter name: the file, for the error message.
package func writeAll(_ bytes: some Collection<UInt8>, to descriptor: Int32, name: String) throws(SystemError) {
    var rest = ArraySlice(bytes)
    while !rest.isEmpty {
        let count = rest.withUnsafeBytes { write(descriptor, $0.baseAddress, $0.count) }
        if count < 0, errno == EINTR { continue }
        if count < 0 { throw SystemError(errno, "write \(name)") }
        rest = rest.dropFirst(count)
    }
}

/// Reads up to the end of a file or pipe.
///
/// - Parameter name: the file, for the error message.
/// - Throws: `EFBIG` if there are more than `limit` bytes.
package func readAll(from descriptor: Int32, name: String, limit: Int) throws(SystemError) -> [UInt8] {
    var bytes: [UInt8] = []
    var buffer = [UInt8](repeating: 0, count: 1 << 16)
    while true {
        let count = read(descriptor, &buffer, buffer.count)
        if count < 0, errno == EINTR { continue }
        if count < 0 { throw SystemError(errno, "read \(name)") }
        if count == 0 { return bytes }
        if bytes.count + count > limit { throw SystemError(EFBIG, "read \(name)") }
        bytes += buffer[..<count]
    }
}
