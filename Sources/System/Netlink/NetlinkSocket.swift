// SPDX-License-Identifier: Apache-2.0
import CNetlink
import Glibc
import Linux

/// A netlink socket that libnl opens and owns. Messages are sent and received directly on its descriptor.
///
/// Belongs to one thread at a time.
package final class NetlinkSocket: @unchecked Sendable {  // one thread at a time; nothing is shared
    private let handle: OpaquePointer
    package let descriptor: Int32
    /// Port ID that identifies the socket in the kernel.
    package let portID: UInt32
    private var sequence: UInt32 = 1
    private var buffer: UnsafeMutableRawBufferPointer

    /// Size of the largest answer that is read at once, bytes. Lists arrive in pieces of at most 32 KiB.
    package static let bufferSize = 128 << 10

    /// Opens a socket of a netlink protocol, `NETLINK_ROUTE` or `NETLINK_GENERIC`, in this thread's network namespace.
    ///
    /// - Parameter maxReplyBytes: the kernel also fits the pieces of a list to the longest read, but makes none below a page.
    package init(protocol number: Int32, maxReplyBytes: Int = bufferSize) throws {
        guard let handle = nl_socket_alloc() else { throw SystemError(ENOMEM, "open a netlink socket") }
        let result = nl_connect(handle, number)
        if result < 0 {
            nl_socket_free(handle)
            throw NetlinkSocket.error(result, "open a netlink socket")
        }
        self.handle = handle
        descriptor = nl_socket_get_fd(handle)
        portID = nl_socket_get_local_port(handle)
        buffer = .allocate(byteCount: maxReplyBytes, alignment: 16)
        // Request the reason of a refusal in words (NETLINK_EXT_ACK), and no copy of the request in it (NETLINK_CAP_ACK).
        var one: Int32 = 1
        setsockopt(descriptor, LinuxConstant.netlinkLevel, LinuxConstant.netlinkExtAck, &one, 4)
        setsockopt(descriptor, LinuxConstant.netlinkLevel, LinuxConstant.netlinkCapAck, &one, 4)
    }

    deinit {
        nl_socket_free(handle)
        buffer.deallocate()
    }

    /// Translates libnl's error numbers to errno.
    static func error(_ code: Int32, _ action: String) -> SystemError {
        switch abs(code) {
        // NLE_OBJ_NOTFOUND; NLE_PERM and NLE_NOACCESS; NLE_NOMEM.
        case 12: SystemError(ENOENT, action)
        case 28, 10: SystemError(EPERM, action)
        case 5: SystemError(ENOMEM, action)
        default: SystemError(EIO, "\(action) (libnl: \(String(cString: nl_geterror(code))))")
        }
    }

    /// The number of a generic netlink family. Throws `ENOENT` if the kernel doesn't have it.
    package func family(_ name: String) throws -> UInt16 {
        let id = genl_ctrl_resolve(handle, name)
        if id < 0 { throw NetlinkSocket.error(id, "find the kernel's netlink family \(name)") }
        return UInt16(id)
    }

    /// Joins a multicast group by number.
    package func join(group: UInt32) throws {
        var number = group
        if setsockopt(descriptor, LinuxConstant.netlinkLevel, LinuxConstant.netlinkAddMembership, &number, 4) < 0 {
            throw SystemError(errno, "listen to netlink group \(group)")
        }
    }

    /// Joins a multicast group of a generic netlink family.
    package func join(group name: String, of family: String) throws {
        let number = genl_ctrl_resolve_grp(handle, family, name)
        if number < 0 { throw NetlinkSocket.error(number, "find netlink group \(name)") }
        try join(group: UInt32(number))
    }

    /// Sets the size of the receive buffer, bytes; beyond the system's limit if the caller has the privilege.
    package func setReceiveBuffer(_ size: Int32) {
        var size = size
        if setsockopt(descriptor, SOL_SOCKET, LinuxConstant.forceReceiveBuffer, &size, 4) < 0 {
            setsockopt(descriptor, SOL_SOCKET, SO_RCVBUF, &size, 4)
        }
    }

    /// Sets the size of the send buffer, bytes; beyond the system's limit if the caller has the privilege.
    package func setSendBuffer(_ size: Int32) {
        var size = size
        if setsockopt(descriptor, SOL_SOCKET, LinuxConstant.forceSendBuffer, &size, 4) < 0 {
            setsockopt(descriptor, SOL_SOCKET, SO_SNDBUF, &size, 4)
        }
    }

    /// Sends a request and waits for its acknowledgement. Passes every answer to `body`.
    ///
    /// - Throws: the kernel's refusal, with its explanation if it has one.
    package func request(
        _ message: inout NetlinkMessage, _ action: @autoclosure () -> String, _ body: (NetlinkReader) -> Void = { _ in }
    ) throws {
        sequence &+= 1
        message.finish(flags: message.flags | 0x1 | 0x4, sequence: sequence)
        try send(message.bytes, action())
        try collect(sequence, action(), body)
    }

    /// Requests a list. If the list changed while the kernel sent it, entries may be missing: then it is requested again.
    ///
    /// - Parameter read: reads an entry; `nil` leaves it out.
    package func list<Entry>(
        _ message: NetlinkMessage, _ action: @autoclosure () -> String, _ read: (NetlinkReader) -> Entry?
    ) throws -> [Entry] {
        try NetlinkSocket.untilWhole {
            var list: [Entry] = []
            let isWhole = try walk(message, action()) { if let entry = read($0) { list.append(entry) } }
            return (list, isWhole)
        }
    }

    /// Requests a list once, and passes its entries to `body` as they arrive.
    ///
    /// - Returns: false if the list changed meanwhile. Not every family reports changes.
    @discardableResult
    package func walk(
        _ message: NetlinkMessage, _ action: @autoclosure () -> String, _ body: (NetlinkReader) -> Void
    ) throws -> Bool {
        sequence &+= 1
        var message = message
        message.finish(flags: message.flags | 0x1 | 0x300, sequence: sequence)  // NLM_F_DUMP
        try send(message.bytes, action())
        return try collect(sequence, action(), body)
    }

    /// Requests of a list that keeps changing. The last answer may be incomplete: callers that need more follow the notifications.
    private static let attempts = 10

    /// Repeats a request until its answer is complete.
    package static func untilWhole<Entry>(_ request: () throws -> (list: [Entry], isWhole: Bool)) rethrows -> [Entry] {
        for _ in 1..<attempts {
            let (list, isWhole) = try request()
            if isWhole { return list }
        }
        return try request().list
    }

    /// Sends messages together, with one sequence number. Waits for the acknowledgement of the one at index `acknowledged`, or for
    /// the refusal of any.
    package func requestBatch(_ messages: [NetlinkMessage], acknowledged: Int, _ action: String) throws {
        sequence &+= 1
        var bytes: [UInt8] = []
        for (index, message) in messages.enumerated() {
            var message = message
            message.finish(flags: message.flags | 0x1 | (index == acknowledged ? 0x4 : 0), sequence: sequence)
            bytes += message.bytes
        }
        try send(bytes, action)
        try collect(sequence, action) { _ in }
    }

    /// Sends lookups in one system call, and passes the replies to `body`. Refused lookups are skipped. All replies must fit
    /// the receive buffer: the kernel has queued them when the call returns.
    package func query(_ messages: [NetlinkMessage], _ action: String, _ body: (NetlinkReader) -> Void) throws {
        if messages.isEmpty { return }
        sequence &+= 1
        var bytes: [UInt8] = []
        for var message in messages {
            message.finish(flags: message.flags | 0x1, sequence: sequence)
            bytes += message.bytes
        }
        try send(bytes, action)
        let isWhole = try drain { if $0.sequence == sequence, $0.type != 2 { body($0) } }
        if !isWhole { throw SystemError(ENOBUFS, action) }
    }

    /// Sends bytes as they are.
    package func send(_ bytes: [UInt8], _ action: @autoclosure () -> String) throws {
        let sent = bytes.withUnsafeBytes { Glibc.send(descriptor, $0.baseAddress, $0.count, 0) }
        if sent < 0 { throw SystemError(errno, action()) }
    }

    /// Reads answers up to the last one of a request.
    ///
    /// - Returns: false if a list changed while it was sent.
    @discardableResult
    private func collect(_ expected: UInt32, _ action: String, _ body: (NetlinkReader) -> Void) throws -> Bool {
        var isWhole = true
        while true {
            let count = recv(descriptor, buffer.baseAddress, buffer.count, 0)
            if count < 0 {
                if errno == EINTR { continue }
                throw SystemError(errno, action)
            }
            var isDone = false
            var failure: SystemError?
            NetlinkReader.forEachMessage(UnsafeRawBufferPointer(rebasing: buffer[..<count])) { reader in
                guard reader.sequence == expected else { return }
                if reader.flags & 0x10 != 0 { isWhole = false }  // NLM_F_DUMP_INTR
                switch reader.type {
                // NLMSG_ERROR, which is an acknowledgement if the code is 0, and NLMSG_DONE, which ends a list. If the list failed,
                // its code isn't 0.
                case 2, 3:
                    isDone = true
                    guard let code = reader.payload.number(Int32.self), code != 0 else { return }
                    failure = SystemError(code, action + reader.reason)
                default: body(reader)
                }
            }
            if let failure { throw failure }
            if isDone { return isWhole }
        }
    }

    /// Reads messages that have arrived, without waiting. Returns false if the socket overflowed and messages were lost.
    package func receive(_ body: (NetlinkReader) -> Void) throws -> Bool {
        let count = recv(descriptor, buffer.baseAddress, buffer.count, Int32(MSG_DONTWAIT))
        if count < 0 {
            if errno == EAGAIN || errno == EINTR { return true }
            if errno == ENOBUFS { return false }
            throw SystemError(errno, "read a netlink socket")
        }
        NetlinkReader.forEachMessage(UnsafeRawBufferPointer(rebasing: buffer[..<count]), body)
        return true
    }

    /// Reads all messages that have arrived, without waiting. Returns false if messages were lost.
    package func drain(_ body: (NetlinkReader) -> Void) throws -> Bool {
        var isWhole = true
        var mayHaveMore = true
        while mayHaveMore {
            mayHaveMore = false
            let isRead = try receive { reader in
                mayHaveMore = true
                body(reader)
            }
            if !isRead { (isWhole, mayHaveMore) = (false, true) }
        }
        return isWhole
    }
}
