// SPDX-License-Identifier: Apache-2.0
import Glibc
import Linux
import Manifest
import Wire

/// Tests whether a namespace can reach an address: by ICMP echo, TCP or UDP, with ordinary sockets.
struct Prober: Sendable {
    /// Timeout of one attempt.
    static let tryMilliseconds: Int32 = 400

    let source: NetworkNamespace
    let target: NetworkNamespace?
    let address: IPAddress
    let probe: Expectation.Probe
    /// The target's listening port, if translation changes the port of ``probe``.
    var listening: UInt16?
    /// The source address that the target must see; `nil`: any.
    var seenAs: IPAddress?

    /// The target saw another source address than ``seenAs``.
    struct UnexpectedSource: Error {
        var seen: IPAddress
    }

    /// Repeats attempts until one succeeds or time runs out. Returns the round trip in milliseconds, or `nil`.
    func run(patienceMilliseconds: UInt64) throws -> Double? {
        let listener = try listen()
        defer { listener?.stop() }
        return try source.inside { [self] in
            let deadline = monotonicNanoseconds() + patienceMilliseconds * 1_000_000
            var sequence: UInt16 = 0
            repeat {
                sequence += 1
                let began = monotonicNanoseconds()
                if let socket = try once(sequence) {
                    let took = Double(monotonicNanoseconds() - began) / 1e6
                    guard let seenAs, let listener else { return took }
                    let seen = listener.source(reportedOn: socket, within: Int32(patienceMilliseconds))
                    if let seen, seen != seenAs { throw UnexpectedSource(seen: seen) }
                    return seen == nil ? nil : took
                }
                // Refusals arrive at once: leave the target 50 ms before the next attempt.
                let elapsed = (monotonicNanoseconds() - began) / 1_000_000
                if elapsed < 50 { usleep(UInt32(50 - elapsed) * 1000) }
            } while monotonicNanoseconds() < deadline
            return nil
        }
    }

    /// Makes one attempt. Returns its socket if it has succeeded; the answer of a TCP or UDP listener is still unread.
    private func once(_ sequence: UInt16) throws -> Descriptor? {
        switch probe {
        case .icmp: try echo(sequence)
        case .tcp(let port): try connect(port)
        case .udp(let port): try exchange(port)
        }
    }

    private var family: Int32 { address.family == .ipv4 ? AF_INET : AF_INET6 }

    private func open(_ type: Int32, _ number: Int32) throws -> Descriptor {
        let number = socket(family, type | LinuxConstant.closeOnExec | LinuxConstant.nonBlocking, number)
        if number < 0 { throw SystemError(errno, "open a socket") }
        let socket = Descriptor(number)
        if address.isMulticast { setGroupInterface(socket.number, address.family) }
        return socket
    }

    private func echo(_ sequence: UInt16) throws -> Descriptor? {
        let isV6 = address.family == .ipv6
        let socket = try open(Int32(SOCK_RAW.rawValue), isV6 ? 58 : 1)
        let identifier = UInt16.random(in: 1...UInt16.max)
        var message: [UInt8] = [isV6 ? 128 : 8, 0, 0, 0]
        for value in [identifier, sequence] { message += [UInt8(value >> 8), UInt8(value & 0xff)] }
        message += [UInt8](repeating: 0x5e, count: 32)
        // The kernel fills in the checksum of ICMPv6, but not of ICMP.
        if !isV6 {
            let sum = message.withUnsafeBytes { InternetChecksum.of($0) }
            message[2] = UInt8(sum >> 8)
            message[3] = UInt8(sum & 0xff)
        }
        guard send(message, socket, port: 0) else { return nil }
        let deadline = monotonicNanoseconds() + UInt64(Prober.tryMilliseconds) * 1_000_000
        var buffer = [UInt8](repeating: 0, count: 2048)
        while true {
            let now = monotonicNanoseconds()
            guard now < deadline,
                waitReadable(socket.number, timeoutMilliseconds: Int32((deadline - now) / 1_000_000) + 1)
            else { return nil }
            let count = recv(socket.number, &buffer, buffer.count, 0)
            let offset = isV6 ? 0 : Int(buffer[0] & 15) * 4
            guard count >= offset + 8 else { continue }
            let wanted: [UInt8] = [isV6 ? 129 : 0, 0]
            if Array(buffer[offset..<offset + 2]) == wanted,
                Array(buffer[offset + 4..<offset + 8]) == Array(message[4..<8])
            {
                return socket
            }
        }
    }

    private func connect(_ port: UInt16) throws -> Descriptor? {
        let socket = try open(Int32(SOCK_STREAM.rawValue), 0)
        let result = withAddress(port) { Glibc.connect(socket.number, $0, $1) }
        if result == 0 { return socket }
        guard errno == EINPROGRESS else { return nil }
        var poll = pollfd(fd: socket.number, events: Int16(POLLOUT), revents: 0)
        guard Glibc.poll(&poll, 1, Prober.tryMilliseconds) > 0 else { return nil }
        var error: Int32 = 0
        var length = socklen_t(4)
        getsockopt(socket.number, SOL_SOCKET, SO_ERROR, &error, &length)
        return error == 0 ? socket : nil
    }

    private func exchange(_ port: UInt16) throws -> Descriptor? {
        let socket = try open(Int32(SOCK_DGRAM.rawValue), 0)
        guard send([0x5e], socket, port: port) else { return nil }
        guard waitReadable(socket.number, timeoutMilliseconds: Prober.tryMilliseconds) else { return nil }
        var first: UInt8 = 0
        return recv(socket.number, &first, 1, Int32(MSG_PEEK)) > 0 ? socket : nil
    }

    private func send(_ bytes: [UInt8], _ socket: Descriptor, port: UInt16) -> Bool {
        bytes.withUnsafeBytes { bytes in
            withAddress(port) { sendto(socket.number, bytes.baseAddress, bytes.count, 0, $0, $1) } == bytes.count
        }
    }

    private func withAddress<Value>(_ port: UInt16, _ body: (UnsafePointer<sockaddr>, socklen_t) -> Value) -> Value {
        let bytes = socketAddress(address, port)
        return bytes.withUnsafeBytes { raw in
            raw.withMemoryRebound(to: sockaddr.self) { pointer in
                // The array is never empty, so there is a base address.
                body(pointer.baseAddress.unsafelyUnwrapped, socklen_t(bytes.count))
            }
        }
    }

    /// Starts a listener in the target's namespace. `nil` if the probe needs none, or if a program of the machine already
    /// listens.
    private func listen() throws -> EchoServer? {
        guard let target else { return nil }
        switch probe {
        case .icmp: return nil
        case .tcp(let port):
            return try EchoServer(in: target, of: address, port: listening ?? port, isTCP: true)
        case .udp(let port):
            return try EchoServer(in: target, of: address, port: listening ?? port, isTCP: false)
        }
    }
}

/// The bytes of an address in network order.
private func octets(_ address: IPAddress) -> [UInt8] {
    (0..<address.family.width / 8).map { index in
        let half = index < 8 ? address.high : address.low
        return UInt8(truncatingIfNeeded: half >> UInt64(56 - 8 * (index & 7)))
    }
}

/// `struct sockaddr_in` or `sockaddr_in6` as bytes.
private func socketAddress(_ address: IPAddress, _ port: UInt16) -> [UInt8] {
    let family = UInt16(address.family == .ipv4 ? AF_INET : AF_INET6)
    var bytes: [UInt8] = []
    withUnsafeBytes(of: family) { bytes.append(contentsOf: $0) }
    bytes.append(UInt8(port >> 8))
    bytes.append(UInt8(port & 0xff))
    if address.family == .ipv6 { bytes += [0, 0, 0, 0] }
    bytes += octets(address)
    bytes += [UInt8](repeating: 0, count: address.family == .ipv4 ? 8 : 4)
    return bytes
}

/// Index of the machine's interface.
private var machineInterface: UInt32 { if_nametoindex("eth0") }

/// Joins a group on the machine's interface (`struct ip_mreqn`, `struct ipv6_mreq`). False if that failed.
private func join(_ group: IPAddress, _ socket: Int32) -> Bool {
    var request = octets(group)
    if group.family == .ipv4 { request += [0, 0, 0, 0] }
    withUnsafeBytes(of: machineInterface) { request.append(contentsOf: $0) }
    let isV4 = group.family == .ipv4
    // IP_ADD_MEMBERSHIP of linux/in.h, IPV6_ADD_MEMBERSHIP of linux/in6.h.
    return setsockopt(
        socket, isV4 ? 0 : LinuxConstant.ipv6Level, isV4 ? 35 : 20, request, socklen_t(request.count)) == 0
}

/// Makes multicast packets leave by the machine's interface, whatever its routes are.
private func setGroupInterface(_ socket: Int32, _ family: AddressFamily) {
    var request: [UInt8] = family == .ipv4 ? [UInt8](repeating: 0, count: 8) : []
    withUnsafeBytes(of: machineInterface) { request.append(contentsOf: $0) }
    let isV4 = family == .ipv4
    // IP_MULTICAST_IF and IPV6_MULTICAST_IF.
    _ = setsockopt(socket, isV4 ? 0 : LinuxConstant.ipv6Level, isV4 ? 32 : 17, request, socklen_t(request.count))
}

/// Answers each TCP connection or UDP datagram with its source address, until it is stopped. The client thus learns how its own
/// packets arrived, even if health checks or other workloads use the port too.
private final class EchoServer: Sendable {
    private let socket: Descriptor
    private let stopper: (Int32, Int32)
    private let thread: NamedThread
    /// The start of each answer, which distinguishes it from those of other servers.
    private let prefix = "\(UInt64.random(in: 0...UInt64.max)) "

    /// The source address in the answer that a client's socket gets. `nil` if there is none, or if another server has sent it.
    func source(reportedOn client: Descriptor, within milliseconds: Int32) -> IPAddress? {
        guard waitReadable(client.number, timeoutMilliseconds: milliseconds) else { return nil }
        var buffer = [UInt8](repeating: 0, count: 128)
        let count = recv(client.number, &buffer, buffer.count, 0)
        let answer = String(decoding: buffer.prefix(max(0, count)), as: UTF8.self)
        return answer.hasPrefix(prefix) ? IPAddress(String(answer.dropFirst(prefix.count))) : nil
    }

    /// - Parameter address: the probed address. The listener joins it if it is a multicast group, and listens on all addresses
    ///   of its family.
    init?(in namespace: NetworkNamespace, of address: IPAddress, port: UInt16, isTCP: Bool) throws {
        let family = address.family
        let number = try namespace.inside { () -> Int32 in
            let type = Int32((isTCP ? SOCK_STREAM : SOCK_DGRAM).rawValue)
            let number = Glibc.socket(
                family == .ipv4 ? AF_INET : AF_INET6, type | LinuxConstant.closeOnExec | LinuxConstant.nonBlocking, 0)
            if number < 0 { throw SystemError(errno, "open a socket") }
            var one: Int32 = 1
            setsockopt(number, SOL_SOCKET, SO_REUSEADDR, &one, 4)
            if family == .ipv6 { setsockopt(number, LinuxConstant.ipv6Level, LinuxConstant.ipv6Only, &one, 4) }
            let any = socketAddress(IPAddress(high: 0, low: 0, family: family), port)
            let bound = any.withUnsafeBytes { raw in
                raw.withMemoryRebound(to: sockaddr.self) { bind(number, $0.baseAddress, socklen_t(any.count)) }
            }
            if bound < 0 || (isTCP && Glibc.listen(number, 16) < 0) {
                let code = errno
                close(number)
                if code == EADDRINUSE { return -1 }
                throw SystemError(code, "listen on port \(port)")
            }
            if address.isMulticast, !join(address, number) {
                let code = errno
                close(number)
                throw SystemError(code, "join \(address)")
            }
            return number
        }
        if number < 0 { return nil }
        socket = Descriptor(number)
        var ends: [Int32] = [0, 0]
        if pipe(&ends) < 0 { throw SystemError(errno, "create a pipe") }
        stopper = (ends[0], ends[1])
        thread = try NamedThread("sel-listener") { [number, prefix, readEnd = ends[0]] in
            EchoServer.serve(number, readEnd, isTCP, prefix)
        }
    }

    func stop() {
        close(stopper.1)
        thread.join()
        close(stopper.0)
    }

    private static func serve(_ number: Int32, _ stop: Int32, _ isTCP: Bool, _ prefix: String) {
        while true {
            var polls = [
                pollfd(fd: number, events: Int16(POLLIN), revents: 0),
                pollfd(fd: stop, events: Int16(POLLIN), revents: 0),
            ]
            guard poll(&polls, 2, -1) > 0, polls[1].revents == 0 else { return }
            var buffer = [UInt8](repeating: 0, count: 2048)
            var address = sockaddr_storage()
            var length = socklen_t(MemoryLayout<sockaddr_storage>.size)
            var connection: Int32 = -1
            withUnsafeMutablePointer(to: &address) { storage in
                storage.withMemoryRebound(to: sockaddr.self, capacity: 1) { pointer in
                    if isTCP {
                        connection = accept(number, pointer, &length)
                    } else {
                        _ = recvfrom(number, &buffer, buffer.count, 0, pointer, &length)
                    }
                }
            }
            defer { if connection >= 0 { close(connection) } }
            guard let peer = read(address) else { continue }
            let answer = Array("\(prefix)\(peer)".utf8)
            withUnsafePointer(to: address) { storage in
                storage.withMemoryRebound(to: sockaddr.self, capacity: 1) { pointer in
                    _ = sendto(isTCP ? connection : number, answer, answer.count, Int32(MSG_NOSIGNAL), pointer, length)
                }
            }
        }
    }
}

/// The address in a `struct sockaddr_in` or `sockaddr_in6`.
private func read(_ storage: sockaddr_storage) -> IPAddress? {
    withUnsafeBytes(of: storage) { bytes in
        func word(_ offset: Int) -> UInt64 {
            UInt64(bigEndian: bytes.loadUnaligned(fromByteOffset: offset, as: UInt64.self))
        }
        switch Int32(storage.ss_family) {
        case AF_INET: return IPAddress(high: word(4) & 0xffff_ffff_0000_0000, low: 0, family: .ipv4)
        case AF_INET6: return IPAddress(high: word(8), low: word(16), family: .ipv6)
        default: return nil
        }
    }
}
