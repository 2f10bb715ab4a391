// SPDX-License-Identifier: Apache-2.0
import Glibc

/// Target of a symbolic link; `nil` if it can't be read.
package func targetOfLink(_ path: String) -> String? {
    var bytes = [CChar](repeating: 0, count: Int(PATH_MAX))
    let count = readlink(path, &bytes, bytes.count)
    return count < 0 ? nil : String(decoding: bytes.prefix(count).lazy.map { UInt8(bitPattern: $0) }, as: UTF8.self)
}

/// The absolute path without symbolic links and dots.
package func realPath(_ path: String) throws(SystemError) -> String {
    guard let real = realpath(path, nil) else { throw SystemError(errno, "find \(path)") }
    defer { free(real) }
    return String(cString: real)
}
