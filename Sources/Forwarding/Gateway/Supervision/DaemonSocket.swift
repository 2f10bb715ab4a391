// SPDX-License-Identifier: Apache-2.0
import Glibc
import Linux

/// Connection to the Unix socket on which a daemon takes commands.
struct DaemonSocket {
    private let socket: Descriptor

    /// - Parameter patienceSeconds: timeout of each read and write.
    init(_ path: String, patienceSeconds: Int) throws {
        let number = Glibc.socket(AF_UNIX, Int32(SOCK_STREAM.rawValue) | Int32(SOCK_CLOEXEC.rawValue), 0)
        if number < 0 { throw SystemError(errno, "create a socket") }
        socket = Descriptor(number)
        var patience = timeval(tv_sec: patienceSeconds, tv_usec: 0)
        let size = socklen_t(MemoryLayout<timeval>.size)
        setsockopt(number, SOL_SOCKET, SO_RCVTIMEO, &patience, size)
        setsockopt(number, SOL_SOCKET, SO_SNDTIMEO, &patience, size)
        var address = sockaddr_un()
        address.sun_family = sa_family_t(AF_UNIX)
        let bytes = Array(path.utf8)
        guard bytes.count < MemoryLayout.size(ofValue: address.sun_path) else {
            throw SystemError(ENAMETOOLONG, "reach the daemon at \(path)")
        }
        withUnsafeMutableBytes(of: &address.sun_path) { $0.copyBytes(from: bytes) }
        let result = withUnsafePointer(to: &address) {
            $0.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                Glibc.connect(number, $0, socklen_t(MemoryLayout<sockaddr_un>.size))
            }
        }
        if result < 0 { throw SystemError(errno, "reach the daemon at \(path)") }
    }

    func send(_ text: String) throws {
        let bytes = Array(text.utf8)
        guard write(socket.number, bytes, bytes.count) == bytes.count else {
            throw SystemError(errno, "reach the daemon")
        }
    }

    /// Waits for at least one byte.
    func receive() throws -> ArraySlice<UInt8> {
        var buffer = [UInt8](repeating: 0, count: 65_536)
        while true {
            let count = read(socket.number, &buffer, buffer.count)
            if count > 0 { return buffer[..<count] }
            if count == 0 || errno != EINTR {
                throw SystemError(count == 0 ? ECONNRESET : errno, "receive from the daemon")
            }
        }
    }
}
