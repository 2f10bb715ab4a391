// SPDX-License-Identifier: Apache-2.0
import CNetlink
import Glibc
import Linux
import Synchronization
import Wire

/// Queues for packets to other hosts. Each has a guaranteed rate, however full the others are.
public struct UnderlayQueues: Sendable, Equatable {
    /// Addresses that tunnels send from. The interfaces with these addresses get the queues.
    package var locals: Set<IPAddress>
    /// Maximum rate of each of these interfaces, kbit/s.
    package var rate: UInt32
    /// Guaranteed rate of each queue, kbit/s, by the queue's number, which is at least 2.
    package var guarantees: [UInt16: UInt32]

    package init(locals: Set<IPAddress>, rate: UInt32, guarantees: [UInt16: UInt32]) {
        (self.locals, self.rate, self.guarantees) = (locals, rate, guarantees)
    }

    /// Upper half of the handles of Selvage's own queues.
    static let major = PacketPriority.major
    /// Queue for packets without a guarantee.
    static let others: UInt16 = 1
    /// Queue for probes of tunnels, which is served first.
    static let probes: UInt16 = 0xfffe
    /// The class that all queues share and borrow from.
    static let whole: UInt16 = 0xffff
    /// Largest number of queues on a host.
    package static let most = 4096

    /// The priority for probes of tunnels, which puts them ahead of all other packets.
    package static var probePriority: UInt32 { priority(of: probes) }

    /// The priority (`skb->priority`) that puts a packet into a queue; 0 if it has no guarantee.
    package static func priority(of queue: UInt16?) -> UInt32 { queue.map { major << 16 | UInt32($0) } ?? 0 }
}

/// Makes queues with the kernel's hierarchical token bucket (sch_htb, tc-htb(8)) on the interfaces to other hosts. Each queue may
/// borrow the rate that others leave unused. Queues of other programs are left alone.
package final class UnderlayShaper: Sendable {
    /// Existing classes by interface.
    private let made = Mutex<[Int32: Set<UInt16>]>([:])
    /// Root queueing discipline of each tunnel interface after queues were last set, Selvage's or another program's.
    private let left = Mutex<[Int32: UInt32]>([:])

    package init() {}

    /// Makes the wanted queues, whatever exists, and removes Selvage's queues from all other interfaces, even those of an earlier
    /// run. `nil` removes all.
    ///
    /// - Throws: ``SystemError`` if an address has no interface, the kernel has no such queues, or another program has queues there.
    package func set(_ wanted: UnderlayQueues?) throws {
        try made.withLock { made in
            let socket = try NetlinkSocket(protocol: 0)
            let own = UnderlayQueues.major << 16
            let roots = try Self.roots(socket)
            var failure: (any Error)?
            let interfaces = try Self.interfaces(of: wanted?.locals ?? [], &failure)
            for (index, handle) in roots where handle == own && (!interfaces.contains(index) || made[index] == nil) {
                do {
                    try Self.request(
                        socket, 37, index, handle: own, parent: Self.root, "remove queues from \(Self.name(index))")
                    made[index] = nil
                } catch { failure = error }
            }
            made = made.filter { roots[$0.key] == own && interfaces.contains($0.key) }
            defer {
                let after = (try? Self.roots(socket)) ?? [:]
                left.withLock { $0 = wanted == nil ? [:] : after.filter { interfaces.contains($0.key) } }
            }
            if let wanted {
                for index in interfaces.sorted() {
                    do {
                        try Self.fill(index, roots[index] ?? 0, wanted, &made[index], socket)
                    } catch { failure = error }
                }
            }
            if let failure { throw failure }
        }
    }

    /// Changes by other programs to the queueing disciplines of tunnel interfaces since queues were last set.
    package enum Change: Sendable {
        /// They removed or replaced Selvage's queues.
        case lost
        /// They removed or replaced their own queues.
        case other
    }

    /// Checks for changes; `nil` if there are none, or if no queues are set. Removed interfaces don't count.
    package func change() -> Change? {
        let left = left.withLock { $0 }
        guard !left.isEmpty, let socket = try? NetlinkSocket(protocol: 0), let roots = try? Self.roots(socket) else {
            return nil
        }
        let changed = left.filter { index, handle in roots[index] != nil && roots[index] != handle }
        if changed.isEmpty { return nil }
        return changed.values.contains(UnderlayQueues.major << 16) ? .lost : .other
    }

    private static let root: UInt32 = 0xffff_ffff
    private static let create: UInt16 = 0x400
    private static let exclusive: UInt16 = 0x200

    /// The interfaces that have these addresses. An address without an interface is reported, but doesn't affect the others.
    private static func interfaces(
        of locals: Set<IPAddress>, _ failure: inout (any Error)?
    ) throws -> Set<Int32> {
        if locals.isEmpty { return [] }
        let route = try RouteNetlink()
        let links = try route.links()
        let addresses = try route.addresses(of: links)
        var interfaces: Set<Int32> = []
        for address in locals.sorted() {
            let name = addresses.last { $0.own == address }?.link
            guard let link = links.first(where: { $0.name == name }) else {
                failure = SystemError(EADDRNOTAVAIL, "find the interface of \(address)")
                continue
            }
            if link.flags & UInt32(IFF_LOOPBACK.rawValue) != 0 {
                failure = SystemError(
                    EADDRNOTAVAIL, "find the interface of tunnels from \(address): the address is on \(link.name)")
                continue
            }
            interfaces.insert(link.index)
        }
        return interfaces
    }

    /// Handles of the root queueing disciplines, by interface; 0 for the kernel's default.
    private static func roots(_ socket: NetlinkSocket) throws -> [Int32: UInt32] {
        var message = NetlinkMessage(type: 38, flags: 0)
        message.append(
            tcmsg(tcm_family: 0, tcm__pad1: 0, tcm__pad2: 0, tcm_ifindex: 0, tcm_handle: 0, tcm_parent: 0, tcm_info: 0))
        let handles = try socket.list(message, "list queues") { reader -> (Int32, UInt32)? in
            guard reader.payload.count >= 20, reader.payload.loadUnaligned(fromByteOffset: 12, as: UInt32.self) == root
            else { return nil }
            return (
                reader.payload.loadUnaligned(fromByteOffset: 4, as: Int32.self),
                reader.payload.loadUnaligned(fromByteOffset: 8, as: UInt32.self)
            )
        }
        return Dictionary(handles, uniquingKeysWith: { _, last in last })
    }

    private static func fill(
        _ index: Int32, _ handle: UInt32, _ wanted: UnderlayQueues, _ known: inout Set<UInt16>?, _ socket: NetlinkSocket
    ) throws {
        let own = UnderlayQueues.major << 16
        if handle != 0, handle != own {
            throw SystemError(
                EEXIST,
                """
                create queues: interface \(name(index)) has another program's qdisc, \
                handle \(String(handle >> 16, radix: 16)):
                """
            )
        }
        if known == nil {
            try request(socket, 36, index, handle: own, parent: root, flags: create | exclusive, "create queues") {
                message in
                message.attribute(1, "htb")
                message.nest(2) { options in
                    // tc_htb_glob: version, divisor of a rate for the size of a turn, default class.
                    options.attribute(2, bytes: words([3, 10, UInt32(UnderlayQueues.others), 0, 0]))
                }
            }
            known = []
        }
        let promised = wanted.guarantees.values.reduce(0) { $0 + UInt64($1) }
        let rest = UInt64(wanted.rate) > promised ? UInt64(wanted.rate) - promised : 1
        let third = UInt32(clamping: max(8, rest / 3))
        var classes: [(number: UInt16, guarantee: UInt32)] = [
            (UnderlayQueues.whole, wanted.rate), (UnderlayQueues.probes, third), (UnderlayQueues.others, third),
            (PacketPriority.nodesQueue, third),
        ]
        classes += wanted.guarantees.sorted { $0.key < $1.key }.map { ($0.key, $0.value) }
        for number in known ?? [] where !classes.contains(where: { $0.number == number }) {
            try? request(socket, 41, index, handle: own | UInt32(number), parent: 0, "remove a queue")
            known?.remove(number)
        }
        for (number, guarantee) in classes {
            let parent = number == UnderlayQueues.whole ? own : own | UInt32(UnderlayQueues.whole)
            try request(
                socket, 40, index, handle: own | UInt32(number), parent: parent, flags: create,
                "create a queue on \(name(index))"
            ) { message in
                message.attribute(1, "htb")
                message.nest(2) {
                    parameters(guarantee, upTo: wanted.rate, isFirst: number == UnderlayQueues.probes, &$0)
                }
            }
            if known?.insert(number).inserted == true, number != UnderlayQueues.whole {
                bound(own | UInt32(number), index, socket)
            }
        }
    }

    /// Limits a class to ``waiting`` packets. They count against the send buffer of their socket, which all flows share in the
    /// userspace engine. Packets without a guarantee share their class fairly if the kernel has sch_fq_codel.
    private static func bound(_ parent: UInt32, _ index: Int32, _ socket: NetlinkSocket) {
        let isOthers = parent & 0xffff == UInt32(UnderlayQueues.others)
        for kind in isOthers ? ["fq_codel", "pfifo"] : ["pfifo"] {
            let isMade: Void? = try? request(
                socket, 36, index, handle: 0, parent: parent, flags: create | exclusive, "set a queue's limit"
            ) { message in
                message.attribute(1, kind)
                if kind == "pfifo" {
                    message.attribute(2, bytes: words([waiting]))  // tc_fifo_qopt
                } else {
                    message.nest(2) { $0.attribute(2, waiting) }  // TCA_FQ_CODEL_LIMIT
                }
            }
            if isMade != nil { return }
        }
    }

    /// Largest number of packets in a queue.
    private static let waiting: UInt32 = 256

    /// Writes tc_htb_opt, and the rates again in 64 bits: its 32 bits for bytes per second may be too few.
    private static func parameters(
        _ guarantee: UInt32, upTo rate: UInt32, isFirst: Bool, _ options: inout NetlinkMessage
    ) {
        func bytes(_ kilobits: UInt32) -> UInt64 { UInt64(kilobits) * 125 }
        /// Time that a burst takes, in units of 64 ns. A burst is what the rate sends in 10 ms, but at least ten packets.
        func burst(_ kilobits: UInt32) -> UInt32 {
            let rate = bytes(kilobits)
            return UInt32(clamping: (max(rate / 100, 15_000) * 1_000_000_000 / rate) >> 6)
        }
        /// tc_ratespec for Ethernet, without tables.
        func specification(_ kilobits: UInt32) -> [UInt32] { [0x0100, 0, UInt32(clamping: bytes(kilobits))] }
        let turn = UInt32(clamping: min(max(bytes(guarantee) / 100, 3000), 200_000))
        options.attribute(
            1,
            bytes: words(
                specification(guarantee) + specification(rate) + [
                    burst(guarantee), burst(rate), turn, 0, isFirst ? 0 : 1,
                ]))
        options.attribute(6, bytes(guarantee))
        options.attribute(7, bytes(rate))
    }

    private static func name(_ index: Int32) -> String {
        var room = [CChar](repeating: 0, count: Int(IF_NAMESIZE))
        guard if_indextoname(UInt32(index), &room) != nil else { return "\(index)" }
        return String(decoding: room.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }, as: UTF8.self)
    }

    private static func request(
        _ socket: NetlinkSocket, _ type: UInt16, _ index: Int32, handle: UInt32, parent: UInt32, flags: UInt16 = 0,
        _ action: String, _ body: (inout NetlinkMessage) -> Void = { _ in }
    ) throws {
        var message = NetlinkMessage(type: type, flags: flags)
        message.append(
            tcmsg(
                tcm_family: 0, tcm__pad1: 0, tcm__pad2: 0, tcm_ifindex: index, tcm_handle: handle, tcm_parent: parent,
                tcm_info: 0))
        body(&message)
        try socket.request(&message, action)
    }

    private static func words(_ values: [UInt32]) -> [UInt8] {
        values.flatMap { value in withUnsafeBytes(of: value) { Array($0) } }
    }
}
