// SPDX-License-Identifier: Apache-2.0
import CNetlink
import Glibc
import Linux
import Wire

/// A filter that Selvage puts on an interface (tc-bpf(8), tc-flower(8)). It belongs to the interface: it follows a new name, ends
/// with the interface, and is no part of nftables.
///
/// Packet sockets get a received frame before any filter. VLAN interfaces, openvswitch and the host's stack get it afterwards.
package enum TrafficFilter: Sendable, Hashable {
    /// The frames that a filter sees: received or sent ones.
    package enum Hook: UInt32, Sendable {
        case ingress = 0xffff_fff2
        case egress = 0xffff_fff3
    }

    /// Accepts frames that a tunnel interface received from this outer source. All sources share one hash table.
    case accept(source: IPv4Address)
    /// Drops the frames for which a program of classic BPF says so. Filters with lower priorities run first.
    case drop(Hook, priority: UInt16, program: [UInt8])

    /// Drops all frames but those of some VLANs, ahead of other programs' filters.
    package static func dropAll(_ hook: Hook, except vlans: Set<VLANTag>) -> TrafficFilter {
        .drop(hook, priority: 1, program: FilterProgram.dropping(except: vlans))
    }

    /// Drops the received frames that no ``accept(source:)`` has accepted.
    package static let dropOtherSources = drop(.ingress, priority: 2, program: FilterProgram.dropping(except: []))

    /// Whether adding one of two filters replaces the other.
    package func replaces(_ other: TrafficFilter) -> Bool {
        (hook, priority, handle) == (other.hook, other.priority, other.handle)
    }

    package var hook: Hook { if case .drop(let hook, _, _) = self { hook } else { .ingress } }
    fileprivate var priority: UInt16 { if case .drop(_, let priority, _) = self { priority } else { 1 } }
    fileprivate var handle: UInt32 { if case .accept(let source) = self { source.bits } else { Self.mark } }
    fileprivate var kind: String { if case .accept = self { "flower" } else { "bpf" } }

    /// Tells Selvage's filters from those of others: the handle of a program, and the class of an accepted source.
    fileprivate static let mark: UInt32 = 0x5e1f
}

/// Programs of classic BPF (linux/filter.h). They need no privilege beyond the network namespace's.
private enum FilterProgram {
    private static let load: UInt16 = 0x20
    private static let jumpIfEqual: UInt16 = 0x15
    private static let shiftLeft: UInt16 = 0x64
    private static let copyToX: UInt16 = 0x07
    private static let and: UInt16 = 0x54
    private static let orX: UInt16 = 0x4c
    private static let finish: UInt16 = 0x06

    /// Offsets that load the outer VLAN tag, which the kernel keeps beside the frame (`SKF_AD_VLAN_*`).
    private static let tag: UInt32 = 0xffff_f000 + 44
    private static let hasTag: UInt32 = 0xffff_f000 + 48
    private static let tagProtocol: UInt32 = 0xffff_f000 + 60

    /// `TC_ACT_SHOT`, and `TC_ACT_UNSPEC`, which goes on with the next filter.
    private static let dropFrame: UInt32 = 2
    private static let passFrame = UInt32.max

    private static func instruction(_ code: UInt16, _ value: UInt32, elseSkip: UInt8 = 0) -> [UInt8] {
        withUnsafeBytes(of: (code, UInt8(0), elseSkip, value)) { Array($0) }
    }

    /// A program for a filter with actions: any result but 0 runs them.
    static func matching(mark: UInt32) -> [UInt8] {
        let loadMark = instruction(load, 0xffff_f000 + 20)  // SKF_AD_MARK
        return loadMark + instruction(jumpIfEqual, mark, elseSkip: 1) + instruction(finish, .max)
            + instruction(finish, 0)
    }

    static let matchingAll = instruction(finish, .max)

    static func dropping(except vlans: Set<VLANTag>) -> [UInt8] {
        var bytes: [UInt8] = []
        func add(_ code: UInt16, _ value: UInt32 = 0, elseSkip: UInt8 = 0) {
            bytes += instruction(code, value, elseSkip: elseSkip)
        }
        if !vlans.isEmpty {
            add(load, hasTag)
            add(jumpIfEqual, 0, elseSkip: 1)
            add(finish, dropFrame)
            add(load, tagProtocol)
            add(shiftLeft, 16)
            add(copyToX)
            add(load, tag)
            add(and, 0x0fff)
            add(orX)
        }
        for vlan in vlans.sorted() {
            add(jumpIfEqual, UInt32(vlan.tpid) << 16 | UInt32(vlan.id), elseSkip: 1)
            add(finish, passFrame)
        }
        add(finish, dropFrame)
        return bytes
    }
}

/// Reads and writes ``TrafficFilter``s in the network namespace in which it was opened. Belongs to one thread at a time.
package struct TrafficControl: Sendable {
    /// The queueing discipline that holds an interface's filters.
    package struct Holder: Sendable {
        /// True for `clsact`. The older `ingress`, which other programs may have made, can't filter sent frames.
        package var hasEgress = true
        /// Frames that its filters dropped. The counter wraps.
        package var drops: UInt32 = 0
    }

    private enum Request: UInt16 {
        case newHolder = 36
        case deleteHolder, getHolders
        case newFilter = 44
        case deleteFilter, getFilters
    }

    /// `TCA_*`, and the options of both kinds of filters.
    private enum Attribute {
        static let kind: UInt16 = 1
        static let options: UInt16 = 2
        static let statistics: UInt16 = 3
        static let actions: UInt16 = 1
        static let programLength: UInt16 = 4
        static let program: UInt16 = 5
        static let programFlags: UInt16 = 8
        static let flowerClass: UInt16 = 1
        static let flowerFlags: UInt16 = 22
        static let outerSource: UInt16 = 27
        static let outerSourceMask: UInt16 = 28
    }

    private static let holderParent: UInt32 = 0xffff_fff1
    private static let holderHandle: UInt32 = 0xffff_0000
    private static let create: UInt16 = 0x400
    private static let exclusive: UInt16 = 0x200
    private static let replace: UInt16 = 0x100
    private static let allProtocols = UInt32(UInt16(3).bigEndian)  // ETH_P_ALL
    private static let headerBytes = MemoryLayout<tcmsg>.size

    private let socket: NetlinkSocket

    package init() throws { socket = try NetlinkSocket(protocol: 0) }

    /// The holders of all interfaces that have one, by index.
    package func holders() throws -> [Int32: Holder] {
        let list = try socket.list(message(.getHolders, 0), "list filters of interfaces") {
            reader -> (Int32, Holder)? in
            guard let header = Self.header(reader), header.tcm_parent == Self.holderParent else { return nil }
            var holder = Holder()
            reader.forEachAttribute(from: Self.headerBytes) { type, value in
                if type == Attribute.kind { holder.hasEgress = value.text == "clsact" }
                // struct tc_stats: bytes (8), packets (4), drops (4).
                guard type == Attribute.statistics, value.count >= 16 else { return }
                holder.drops = value.loadUnaligned(fromByteOffset: 12, as: UInt32.self)
            }
            return (header.tcm_ifindex, holder)
        }
        return Dictionary(list) { _, last in last }
    }

    package func addHolder(to index: Int32) throws -> Holder {
        var request = message(
            .newHolder, index, handle: Self.holderHandle, parent: Self.holderParent, flags: Self.create | Self.exclusive
        )
        request.attribute(Attribute.kind, "clsact")
        try socket.request(&request, "add the queueing discipline clsact (module sch_ingress)")
        return Holder()
    }

    /// Removes a holder with all its filters.
    package func removeHolder(from index: Int32) throws {
        var request = message(.deleteHolder, index, handle: Self.holderHandle, parent: Self.holderParent)
        try socket.request(&request, "remove the queueing discipline clsact")
    }

    /// Selvage's filters on an interface, and whether other programs have filters there.
    package func filters(of index: Int32, _ holder: Holder) throws -> (own: Set<TrafficFilter>, hasOthers: Bool) {
        var found: [TrafficFilter?] = []
        for hook: TrafficFilter.Hook in holder.hasEgress ? [.ingress, .egress] : [.ingress] {
            found += try socket.list(message(.getFilters, index, parent: hook.rawValue), "list filters") {
                reader -> TrafficFilter?? in
                // Each priority begins with an entry that has no handle, and is no filter.
                guard let header = Self.header(reader), header.tcm_handle != 0 else { return .none }
                return .some(Self.filter(reader, header, hook))
            }
        }
        return (Set(found.compactMap(\.self)), found.contains(nil))
    }

    /// Adds a filter, in the place of the one that it ``TrafficFilter/replaces(_:)``.
    package func add(_ filter: TrafficFilter, to index: Int32) throws {
        var request = message(.newFilter, index, filter, flags: Self.create | Self.replace)
        request.nest(Attribute.options) { options in
            switch filter {
            case .accept(let source):
                options.attribute(Attribute.flowerClass, TrafficFilter.mark)
                options.attribute(Attribute.flowerFlags, UInt32(1))  // TCA_CLS_FLAGS_SKIP_HW
                options.attribute(Attribute.outerSource, source.bits.bigEndian)
                options.attribute(Attribute.outerSourceMask, UInt32.max)
            case .drop(_, _, let program):
                options.attribute(Attribute.programLength, UInt16(clamping: program.count / 8))
                options.attribute(Attribute.program, bytes: program)
                options.attribute(Attribute.programFlags, UInt32(1))  // TCA_BPF_FLAG_ACT_DIRECT
            }
        }
        try socket.request(&request, "add a filter (module cls_\(filter.kind))")
    }

    /// Has a card receive the frames with a mark that are sent by another interface (tc-mirred(8)).
    package func redirect(mark: UInt32, sentBy index: Int32, into card: Int32) throws {
        try redirect(FilterProgram.matching(mark: mark), at: .egress, of: index, to: card)
    }

    /// Transmits all frames that one interface receives on another.
    package func redirect(receivedBy index: Int32, outOf target: Int32) throws {
        try redirect(FilterProgram.matchingAll, at: .ingress, of: index, to: target)
    }

    private func redirect(_ program: [UInt8], at hook: TrafficFilter.Hook, of index: Int32, to target: Int32) throws {
        var request = message(
            .newFilter, index, handle: 1, parent: hook.rawValue, info: 1 << 16 | Self.allProtocols,
            flags: Self.create | Self.replace)
        request.attribute(Attribute.kind, "bpf")
        // struct tc_mirred, with TC_ACT_STOLEN and TCA_INGRESS_REDIR or TCA_EGRESS_REDIR.
        let parameters: [Int32] = [0, 0, 4, 0, 0, hook == .egress ? 3 : 1, target]
        request.nest(Attribute.options) { options in
            options.attribute(Attribute.programLength, UInt16(program.count / 8))
            options.attribute(Attribute.program, bytes: program)
            options.nest(Attribute.actions) { list in
                list.nest(1) { action in
                    action.attribute(Attribute.kind, "mirred")
                    action.nest(Attribute.options) { $0.attribute(2, bytes: parameters.withUnsafeBytes { Array($0) }) }
                }
            }
        }
        try socket.request(&request, "add a filter (modules cls_bpf and act_mirred)")
    }

    package func remove(_ filter: TrafficFilter, from index: Int32) throws {
        var request = message(.deleteFilter, index, filter)
        try socket.request(&request, "remove a filter")
    }

    fileprivate static func header(_ reader: NetlinkReader) -> tcmsg? {
        reader.payload.count >= headerBytes ? reader.payload.loadUnaligned(as: tcmsg.self) : nil
    }

    /// `nil` for a filter of another program, and for a redirection.
    private static func filter(_ reader: NetlinkReader, _ header: tcmsg, _ hook: TrafficFilter.Hook) -> TrafficFilter? {
        var kind = ""
        var options: [UInt16: UnsafeRawBufferPointer] = [:]
        reader.forEachAttribute(from: headerBytes) { type, value in
            if type == Attribute.kind { kind = value.text }
            if type == Attribute.options { NetlinkReader.forEachAttribute(value) { options[$0] = $1 } }
        }
        if kind == "flower", options[Attribute.flowerClass]?.number(UInt32.self) == TrafficFilter.mark {
            return .accept(source: IPv4Address(bits: header.tcm_handle))
        }
        guard kind == "bpf", header.tcm_handle == TrafficFilter.mark, let program = options[Attribute.program] else {
            return nil
        }
        return .drop(hook, priority: UInt16(header.tcm_info >> 16), program: Array(program))
    }

    private func message(_ type: Request, _ index: Int32, _ filter: TrafficFilter, flags: UInt16 = 0) -> NetlinkMessage
    {
        var request = message(
            type, index, handle: filter.handle, parent: filter.hook.rawValue,
            info: UInt32(filter.priority) << 16 | Self.allProtocols, flags: flags)
        request.attribute(Attribute.kind, filter.kind)
        return request
    }

    private func message(
        _ type: Request, _ index: Int32, handle: UInt32 = 0, parent: UInt32 = 0, info: UInt32 = 0, flags: UInt16 = 0
    ) -> NetlinkMessage {
        var message = NetlinkMessage(type: type.rawValue, flags: flags)
        message.append(
            tcmsg(
                tcm_family: 0, tcm__pad1: 0, tcm__pad2: 0, tcm_ifindex: index, tcm_handle: handle, tcm_parent: parent,
                tcm_info: info))
        return message
    }
}

/// Detects changes of filters and queueing disciplines in the network namespace where it was opened.
package struct FilterMonitor: Sendable {
    private let socket: NetlinkSocket
    /// Readable when something changed.
    package var descriptor: Int32 { socket.descriptor }

    package init() throws {
        socket = try NetlinkSocket(protocol: 0)
        try socket.join(group: 4)  // RTNLGRP_TC
    }

    /// Indexes of the interfaces with changes since the last call; `nil` if notifications were lost.
    package func changed() -> Set<Int32>? {
        var indexes: Set<Int32> = []
        let isWhole = try? socket.drain { reader in
            if let header = TrafficControl.header(reader) { indexes.insert(header.tcm_ifindex) }
        }
        return isWhole == true ? indexes : nil
    }
}
