// SPDX-License-Identifier: Apache-2.0
import Diagnosis
import Glibc
import Linux
import Netlink
import Wire

/// Raw sockets for probes (raw(7)).
///
/// A raw socket gets a copy of each packet that has passed the host's firewall, whoever has the port: a node, the
/// kernel's tunnel interface, or nobody. So probes need no help from the engines, and work before a node exists.
enum ProbeSockets {
    /// `struct sock_filter` of linux/filter.h.
    private struct Instruction {
        var code: UInt16
        var ifTrue: UInt8 = 0
        var ifFalse: UInt8 = 0
        var value: UInt32
    }

    /// `struct sock_fprog`.
    private struct Program {
        var count: UInt16
        var instructions: UnsafePointer<Instruction>?
    }

    /// Bytes of each probe that a listening socket delivers.
    static let readBytes = 128
    /// Room for a round of full probes from each of 64 hosts, bytes.
    private static let bufferBytes: Int32 = 8 << 20
    private static let attachFilter: Int32 = 26  // SO_ATTACH_FILTER
    private static let discoverMTU: Int32 = 10  // IP_MTU_DISCOVER
    private static let probeMTU: Int32 = 3  // IP_PMTUDISC_PROBE
    private static let checksumOffset: Int32 = 7  // IPV6_CHECKSUM
    private static let discoverMTUv6: Int32 = 23  // IPV6_MTU_DISCOVER

    private static func open(_ ipProtocol: UInt8, _ family: AddressFamily) throws(SystemError) -> Descriptor {
        let type = Int32(SOCK_RAW.rawValue) | LinuxConstant.closeOnExec | LinuxConstant.nonBlocking
        let number = socket(family == .ipv4 ? AF_INET : AF_INET6, type, Int32(ipProtocol))
        if number < 0 { throw SystemError(errno, "open a raw socket") }
        return Descriptor(number)
    }

    private static func set<Value>(_ socket: Descriptor, _ level: Int32, _ name: Int32, _ value: Value)
        throws(SystemError)
    {
        let result = withUnsafeBytes(of: value) {
            setsockopt(socket.number, level, name, $0.baseAddress, socklen_t($0.count))
        }
        if result < 0 { throw SystemError(errno, "set option \(name) of a raw socket") }
    }

    /// Opens a socket that receives the probes of a protocol, and no other packets.
    static func listen(_ ipProtocol: UInt8, _ family: AddressFamily) throws -> Descriptor {
        let socket = try open(ipProtocol, family)
        let instructions = [
            // X is the length of the IP header, which filters see for IPv4 only.
            Instruction(code: family == .ipv4 ? 0xb1 : 0x01, value: 0),
            // Load the word at X + offset, and accept the packet if that is the magic number.
            Instruction(code: 0x40, value: UInt32(Probe.magicOffset(ipProtocol: ipProtocol))),
            Instruction(code: 0x15, ifFalse: 1, value: Probe.magic),
            Instruction(code: 0x06, value: UInt32(readBytes)),
            Instruction(code: 0x06, value: 0),
        ]
        try instructions.withUnsafeBufferPointer {
            try set(socket, SOL_SOCKET, attachFilter, Program(count: UInt16($0.count), instructions: $0.baseAddress))
        }
        // Only the host's own root may exceed the system's limit.
        do { try set(socket, SOL_SOCKET, LinuxConstant.forceReceiveBuffer, bufferBytes) } catch {
            try set(socket, SOL_SOCKET, SO_RCVBUF, bufferBytes)
        }
        return socket
    }

    /// Sends one probe of each size. None is fragmented, whatever MTU the kernel has learned for the path.
    static func send(_ round: ProbeRound, to target: ProbeTarget) -> SendOutcome {
        var outcome = SendOutcome()
        let family = target.remote.family
        let socket: Descriptor
        do {
            socket = try open(round.carrier.ipProtocol, family)
            if family == .ipv4 {
                try set(socket, 0, discoverMTU, probeMTU)
            } else {
                try set(socket, LinuxConstant.ipv6Level, checksumOffset, Int32(6))
                try set(socket, LinuxConstant.ipv6Level, discoverMTUv6, probeMTU)
            }
        } catch {
            outcome.failure = "\(error)"
            return outcome
        }
        // A host behind NAT lacks its listed address. The routes choose a source then.
        if let local = target.local { _ = withAddress(local) { bind(socket.number, $0, $1) } }
        for size in round.sizes.filter(Probe.sizes.contains).prefix(SizeSearch.roundLimit) {
            let bytes = Probe(nonce: round.nonce, size: size).bytes(
                round.carrier, family, ports: target.ports, vxlanPort: target.vxlanPort)
            let code = withAddress(target.remote) {
                sendto(socket.number, bytes, bytes.count, 0, $0, $1) < 0 ? errno : 0
            }
            switch code {
            case 0, EAGAIN, ENOBUFS: break
            case EMSGSIZE: outcome.tooLarge = min(outcome.tooLarge ?? size, size)
            default: outcome.refusal = String(cString: strerror(code))
            }
        }
        return outcome
    }

    private static func withAddress<Result>(
        _ address: IPAddress, _ body: (UnsafePointer<sockaddr>?, socklen_t) -> Result
    )
        -> Result
    {
        var storage = sockaddr_storage()
        let isIPv4 = address.family == .ipv4
        storage.ss_family = sa_family_t(isIPv4 ? AF_INET : AF_INET6)
        return withUnsafeMutableBytes(of: &storage) { bytes in
            UnsafeMutableRawBufferPointer(rebasing: bytes[(isIPv4 ? 4 : 8)...]).copyBytes(from: address.bytes)
            let length = isIPv4 ? MemoryLayout<sockaddr_in>.size : MemoryLayout<sockaddr_in6>.size
            return body(bytes.baseAddress?.assumingMemoryBound(to: sockaddr.self), socklen_t(length))
        }
    }
}

/// The addresses and ports of probes.
struct ProbeTarget: Sendable {
    /// `nil` if the routes choose it.
    var local: IPAddress?
    var remote: IPAddress
    /// The peer ports of both hosts.
    var ports: (from: UInt16, to: UInt16) = (0, 0)
    var vxlanPort = VXLAN.port
}

/// The probes of one round of a search.
struct ProbeRound: Codable, Sendable {
    var nonce: UInt64
    var carrier: Carrier
    var sizes: [Int]
}

/// The sender's knowledge of a round.
struct SendOutcome: Codable, Sendable {
    /// The reason why nothing could be tried.
    var failure: String?
    /// The error with which the kernel refused a probe.
    var refusal: String?
    /// The smallest size that didn't fit the sender's interface.
    var tooLarge: Int?
}
