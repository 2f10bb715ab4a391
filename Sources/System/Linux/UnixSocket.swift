// SPDX-License-Identifier: Apache-2.0
import Glibc

/// Stream sockets with a name in the file system.
package enum UnixSocket {
    /// Listens at a path, in place of whatever was there. Only this user can connect.
    package static func listen(at path: String) throws(SystemError) -> Descriptor {
        unlink(path)
        let socket = try open(path, "listen at \(path)", bind)
        chmod(path, 0o600)
        if Glibc.listen(socket.number, 16) < 0 { throw SystemError(errno, "listen at \(path)") }
        return socket
    }

    package static func connect(to path: String) throws(SystemError) -> Descriptor {
        try open(path, "reach \(path)", Glibc.connect)
    }

    private static func open(
        _ path: String, _ action: String, _ call: (Int32, UnsafePointer<sockaddr>?, socklen_t) -> Int32
    ) throws(SystemError) -> Descriptor {
        var address = sockaddr_un()
        guard path.utf8.count < MemoryLayout.size(ofValue: address.sun_path) else {
            throw SystemError(ENAMETOOLONG, "use \(path) for a socket")
        }
        address.sun_family = sa_family_t(AF_UNIX)
        withUnsafeMutableBytes(of: &address.sun_path) { $0.copyBytes(from: path.utf8) }
        let number = socket(AF_UNIX, Int32(SOCK_STREAM.rawValue) | LinuxConstant.closeOnExec, 0)
        if number < 0 { throw SystemError(errno, "create a socket") }
        let descriptor = Descriptor(number)
        let result = withUnsafeBytes(of: address) {
            call(number, $0.bindMemory(to: sockaddr.self).baseAddress, socklen_t($0.count))
        }
        if result < 0 { throw SystemError(errno, action) }
        return descriptor
    }
}
