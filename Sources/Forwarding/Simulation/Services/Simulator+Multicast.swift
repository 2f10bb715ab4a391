// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Topology
import Wire

/// Destinations of a multicast frame on a bridge with IGMP and MLD snooping (RFC 4541).
enum GroupReach: Equatable {
    case all
    /// These ports of the bridge, ascending, and linked bridges.
    case ports([Int32])
    /// These ports with multicast routers, ascending, and linked bridges. The frame is a membership report.
    case routers([Int32])
}

/// Multicast goes to ports whose machines joined the group by IGMP or MLD. All hosts know the memberships. The ingress host sends
/// one copy to each host with members, which looks up the ports again. So flows for such copies can't be installed ahead of the
/// first packet.
extension Simulator {
    /// Protocol Independent Multicast: only routers send it.
    private static let pim: UInt8 = 103
    /// Maximum number of memberships learned from one message.
    private static let learnedAtOnce = 64

    /// Learns memberships from a multicast frame, and returns where the frame goes.
    mutating func groupReach(
        _ bridge: InPlace<BridgeRecord>, _ device: Int32, _ vlan: UInt16, at index: Int32,
        _ packet: borrowing SimulatedPacket
    ) -> GroupReach {
        let isV4 = key.etherType == EtherType.ipv4
        guard isV4 || key.etherType == EtherType.ipv6, key.etherDestination != .broadcast, isBare(bridge) else {
            return .all
        }
        verdict.mask.include(.ipProtocol)
        var speaks = isV4 && key.ipProtocol == GroupMessage.igmp
        if !isV4, key.ipProtocol == IPProtocol.icmpv6 {
            verdict.mask.include(.ipFragment)
            verdict.mask.include(.sourcePort)
            speaks = key.ipFragment == FragmentKind.none && GroupMessage.MLD.contains(key.sourcePort)
        }
        if speaks { return controlReach(bridge, device, vlan, at: index, packet) }
        verdict.mask.includeDestination(prefix: isV4 ? 32 : 128)
        let group = key.ipDestination
        if isV4, key.ipProtocol == Simulator.pim {
            verdict.isCacheable = false
            if isFromLocalMachine(at: index) { learnRouter(.ipv4, vlan, bridge, index) }
            return .all
        }
        // Link-local groups go to all ports, because not all members report that they joined.
        guard group.isMulticast, !group.isOfLink else { return .all }
        return listeners(group, bridge, device, vlan)
    }

    /// Ports whose machines joined a group, and those with multicast routers.
    private mutating func listeners(
        _ group: IPAddress, _ bridge: InPlace<BridgeRecord>, _ device: Int32, _ vlan: UInt16
    ) -> GroupReach {
        let members = state.members(of: group, vlan: vlan, bridge: bridge.tag)
        depend(on: .group(group, vlan: vlan, bridge: bridge.tag))
        let routers = routerPorts(group.family, vlan, bridge)
        if members.isEmpty, floodsUnknown(device) {
            if isTracing { note("bridge", bridge: device, "no listeners for \(group): flooded") }
            return .all
        }
        var wanted = Set(routers)
        for member in members {
            if !member.isAnySource {
                verdict.mask.includeSource(prefix: group.family.width)
                guard member.source == key.ipSource else { continue }
            }
            if let port = fabric.port(member.port), portRecords[Int(port.value)].device == device,
                !portRecords[Int(port.value)].isRouter
            {
                wanted.insert(port.value)
            }
        }
        if isTracing {
            let names = wanted.sorted().map { fabric.portPaths[Int($0)].description }.joined(separator: ", ")
            note(
                "bridge", bridge: device,
                names.isEmpty ? "no listeners for \(group)" : "\(group) has listeners at \(names)")
        }
        return .ports(wanted.sorted())
    }

    private mutating func floodsUnknown(_ device: Int32) -> Bool {
        fabric.tables.responders[device]?.multicast?.floodsUnknown ?? false
    }

    private mutating func routerPorts(_ family: AddressFamily, _ vlan: UInt16, _ bridge: InPlace<BridgeRecord>)
        -> [Int32]
    {
        let none = IPAddress(high: 0, low: 0, family: family)
        depend(on: .group(none, vlan: vlan, bridge: bridge.tag))
        return state.members(of: none, vlan: vlan, bridge: bridge.tag).compactMap { fabric.port($0.port)?.value }
            .filter { bridgeRecords[Int(portRecords[Int($0)].device)].tag == bridge.tag }
            .filter { !portRecords[Int($0)].isRouter }
    }

    /// Learns from an IGMP or MLD message, and returns where it goes. Queries go to all ports. Reports go to routers only, because
    /// machines suppress their own report when they receive another one's.
    private mutating func controlReach(
        _ bridge: InPlace<BridgeRecord>, _ device: Int32, _ vlan: UInt16, at index: Int32,
        _ packet: borrowing SimulatedPacket
    ) -> GroupReach {
        verdict.isCacheable = false
        let family: AddressFamily = key.etherType == EtherType.ipv4 ? .ipv4 : .ipv6
        guard let message = groupMessage(family, packet) else { return .all }
        let isHere = isFromLocalMachine(at: index)
        switch message.kind {
        case .query:
            // Queriers that aren't routers have no address (RFC 4541 section 2.1.1), or the MAC of a bridge's querier.
            let isRouter = key.ipSource.high | key.ipSource.low != 0
            if isHere, isRouter, family == .ipv6 || !GroupQuerier.isOwn(key.etherSource) {
                learnRouter(family, vlan, bridge, index)
            }
            return .all
        case .report(let records):
            if isHere {
                for record in records where !record.group.isOfLink { learn(record, vlan, bridge, index) }
            }
            return .routers(Array(Set(routerPorts(family, vlan, bridge))).sorted())
        }
    }

    /// Whether a machine behind a port of this host sent the frame. Frames from tunnels and linked bridges were read where they
    /// entered.
    private mutating func isFromLocalMachine(at index: Int32) -> Bool { index >= 0 && index == current.ingressPort }

    private mutating func groupMessage(_ family: AddressFamily, _ packet: borrowing SimulatedPacket) -> GroupMessage? {
        let network = Int(layout.network)
        let end = min(packet.bytes.byteCount, network + layout.networkLength)
        var start = Int(layout.transport)
        if family == .ipv4 {
            guard network > 0, packet.bytes.byteCount > network, key.ipFragment == FragmentKind.none else { return nil }
            let head = packet.bytes.unsafeLoad(fromByteOffset: network, as: UInt8.self)
            start = network + Int(head & 15) * 4
        } else if key.ipTTL != 1 {
            return nil
        }
        guard start > network, end >= start + 8, end - start <= 9000 else { return nil }
        let bytes = (start..<end).map { packet.bytes.unsafeLoad(fromByteOffset: $0, as: UInt8.self) }
        return family == .ipv4 ? GroupMessage(igmp: bytes) : GroupMessage(mld: bytes)
    }

    private mutating func learnRouter(
        _ family: AddressFamily, _ vlan: UInt16, _ bridge: InPlace<BridgeRecord>, _ index: Int32
    ) {
        let tag = portRecords[Int(index)].tag
        let router = GroupMember(group: nil, family, vlan: vlan, bridge: bridge.tag, port: tag)
        verdict.learned.append(.member(router, seconds: GroupTimes.router))
        if isTracing { note("igmp", Int(index), "multicast router detected") }
    }

    /// Learns that a machine joined or left a group.
    private mutating func learn(
        _ record: GroupMessage.Record, _ vlan: UInt16, _ bridge: InPlace<BridgeRecord>, _ index: Int32
    ) {
        let port = portRecords[Int(index)]
        func member(_ source: IPAddress?) -> GroupMember {
            GroupMember(
                group: record.group, source: source, record.group.family, vlan: vlan, bridge: bridge.tag, port: port.tag
            )
        }
        func join(_ source: IPAddress?) {
            if verdict.learned.count >= Simulator.learnedAtOnce { return }
            if let source, source.family != record.group.family || source.high | source.low == 0 { return }
            verdict.learned.append(.member(member(source), seconds: GroupTimes.membership))
        }
        var isLeft = false
        func leave(_ source: IPAddress?) {
            guard state.isMember(member(source)), verdict.learned.count < Simulator.learnedAtOnce else { return }
            verdict.learned.append(.member(member(source), seconds: GroupTimes.left))
            isLeft = true
        }
        let known = state.members(of: record.group, vlan: vlan, bridge: bridge.tag).filter { $0.port == port.tag }
        switch record.change {
        case .join: join(nil)
        case .add(let sources): sources.forEach(join)
        case .only(let sources):
            for old in known where old.isAnySource || !sources.contains(old.source) {
                leave(old.isAnySource ? nil : old.source)
            }
            sources.forEach(join)
        case .leave: for old in known { leave(old.isAnySource ? nil : old.source) }
        case .remove(let sources): sources.forEach(leave)
        }
        if isTracing { note("igmp", Int(index), "\(record.group): \(record.change.words)") }
        // Query the port: other members behind it report that they stay (RFC 3376 section 6.6.3).
        if isLeft, let services = fabric.tables.responders[port.device], services.multicast?.asks == true,
            let querier = services.querier
        {
            let query = querier.query(record.group.family, group: record.group, vlan: vlan, at: port.record, after: 0)
            answer(withTag(query, vlan: vlan, port: index), from: index, isFromBridge: true)
        }
    }
}

extension IPAddress {
    /// Whether a group is link-local: 224.0.0.0/24, or IPv6 with link-local or narrower scope (RFC 4291 section 2.7).
    var isOfLink: Bool { family == .ipv4 ? high >> 40 == 0xe0_0000 : high >> 48 & 0xf <= 2 }
}

extension GroupMessage.Change {
    fileprivate var words: String {
        switch self {
        case .join: "joined"
        case .leave: "left"
        case .add(let sources): "joined for packets from \(sources.map(\.description).joined(separator: ", "))"
        case .only(let sources): "joined for packets from \(sources.map(\.description).joined(separator: ", ")) only"
        case .remove(let sources): "left for packets from \(sources.map(\.description).joined(separator: ", "))"
        }
    }
}
