// SPDX-License-Identifier: Apache-2.0
import Glibc
import Linux

extension Descriptor {
    private static let socketFlags = Int32(SOCK_CLOEXEC.rawValue | SOCK_NONBLOCK.rawValue)

    /// Opens a socket that doesn't block.
    convenience init(socket family: Int32, _ type: __socket_type) throws {
        let number = socket(family, Int32(type.rawValue) | Self.socketFlags, 0)
        if number < 0 { throw SystemError(errno, "open a socket") }
        self.init(number)
    }

    func setOption(_ level: Int32, _ name: Int32, _ value: some Any, _ action: @autoclosure () -> String) throws {
        let result = withUnsafeBytes(of: value) { setsockopt(number, level, name, $0.baseAddress, socklen_t($0.count)) }
        if result < 0 { throw SystemError(errno, action()) }
    }

    func bind(to address: some Any, _ action: String) throws {
        let result = withUnsafeBytes(of: address) {
            Glibc.bind(number, $0.baseAddress?.assumingMemoryBound(to: sockaddr.self), socklen_t($0.count))
        }
        if result < 0 { throw SystemError(errno, action) }
    }
}
