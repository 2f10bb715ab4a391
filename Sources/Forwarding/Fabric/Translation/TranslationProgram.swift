// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// Compiled translations of a router: plain pointers into memory that its ``TranslationProgram`` owns.
package struct TranslationView {
    /// Indices of the compiled chains for destinations, as packets arrive, and for sources, as they leave.
    package var destinationChain: Int32
    package var sourceChain: Int32
    /// Targets of the chains' rules.
    package var targets: UnsafePointer<TargetRecord>
    /// Floating addresses, sorted by address and by target.
    var floatingByAddress: UnsafePointer<FloatingRecord>
    var floatingByTarget: UnsafePointer<FloatingRecord>
    var floatingTargetCount: Int
    package var floatingCount: Int
    /// Addresses that answers are sent to: external ones and the router's own.
    package var returns: AddressGroupView
    /// Servers that connections are redirected to. Their answers need another source address.
    package var redirected: AddressGroupView
    /// The same servers, and machines with floating addresses.
    package var internalAddresses: AddressGroupView
    /// Addresses that the router answers ARP and ND for, besides its own.
    package var answered: AddressGroupView
    /// The ports of ``redirected`` that connections may be redirected to. Packets from other ports are no replies to those.
    package var serverPorts: ServerPorts
    /// Those that a rule or pool names, up to ``portsPerTarget`` at once. Direct connections to them are tracked too.
    package var targetPorts: ServerPorts
    /// Whether the router has entry addresses.
    package var publishes: Bool
    package var router: Tag
    /// See ``Translation/vipEntries``; 0: none.
    package var vipEntryNumber: UInt16
    /// See ``Translation/nodeAddresses``; `nil`: none.
    package var nodeAddresses: AddressGroupView?
    package var forwarded: ForwardedPorts
    package var frontends = EndpointIndex.empty.view
    /// Whether the router has VIP objects. ``redirected`` and ``internalAddresses`` lack their servers.
    package var hasVIPObjects = false

    fileprivate func adding(_ objects: RouterFrontends) -> Self {
        var view = self
        view.frontends = objects.frontends.view
        view.hasVIPObjects = objects.hasObjects
        (view.serverPorts.ofVIPs, view.targetPorts.ofVIPs) = (objects.servers.view, objects.servers.view)
        return view
    }
}

/// Target of a rule or a frontend.
package struct TargetRecord: Sendable {
    /// The address that is translated, and where the new one comes from.
    package enum Kind: UInt8, Sendable { case destination, source, masquerade, pool }
    package var kind: Kind
    /// Whether the rule names ports. Otherwise DNAT keeps the port, and SNAT takes one of the default range.
    package var hasPorts: Bool
    /// Index of the rule in its router's list. Its frontends follow the rules; VIP objects have -1.
    package var rule: Int32
    package var first: IPAddress
    package var count: Int
    package var ports: PortRange
    /// First port that the rule matches, if ports are translated one to one; -1: they aren't.
    package var base: Int32
    /// Index of the pool; -1: none, or it doesn't exist.
    package var pool: Int32 = -1
    /// See ``Frontend/portOffset``.
    package var portOffset: UInt16 = 0
}

/// A floating address and the machine that has it. It is translated without state for users behind `port`, and as a redirected
/// connection for all others, so that it works from inside as well.
package struct FloatingRecord: Sendable {
    package var address: IPAddress
    package var target: IPAddress
    /// Port of the router that users of the address are behind; -1: it doesn't exist.
    package var port: Int32
    /// Whether the setting names another uplink.
    package var isOfOtherUplink = false
}

/// A router's translations, compiled.
final class TranslationProgram: @unchecked Sendable {  // written in `init` only
    struct RouterPort {
        var index: Int32
        var name: String
        var addresses: [InterfaceAddress]
        var isUplink = false
        /// Whether it leads to this host's own network stack.
        var isLocalOutside = false
    }

    let view: UnsafePointer<TranslationView>
    let destinationList: ChainProgram
    let sourceList: ChainProgram
    private let sets: [AddressGroupProgram]
    /// Shared with the programs that differ only in ``servers``.
    private let arena: Arena
    private let viewArena = Arena()
    private let servers: ServerTable
    private let poolUses: [String: PoolUse]
    private let vips: RouterFrontends

    /// The same rules, after VIP objects changed, or some pools of the router's own list got other members.
    init(
        _ program: TranslationProgram, vips: RouterFrontends? = nil,
        members: [(pool: String, old: [PoolMember], new: [PoolMember])] = []
    ) {
        self.vips = vips ?? program.vips
        (destinationList, sourceList) = (program.destinationList, program.sourceList)
        (sets, arena, poolUses) = (program.sets, program.arena, program.poolUses)
        servers = program.servers.replacing(
            members.flatMap { program.poolUses[$0.pool]?.entries(of: $0.old) ?? [] },
            with: members.flatMap { program.poolUses[$0.pool]?.entries(of: $0.new) ?? [] })
        var made = program.view.pointee
        (made.redirected, made.internalAddresses) = (servers.addresses.view, servers.internalAddresses.view)
        (made.serverPorts, made.targetPorts) = (servers.ports, servers.targetPorts)
        view = viewArena.keep([made.adding(self.vips)])
    }

    init(
        _ router: Router, _ ports: [RouterPort], vips: RouterFrontends, chains: (destination: Int32, source: Int32),
        group: (String) -> Int32, members: (String) -> [PoolMember]
    ) {
        self.vips = vips
        let translation = router.translation
        var targets: [TargetRecord] = []
        var destinationLines: [ChainSource.Line] = []
        var sourceLines: [ChainSource.Line] = []
        var returns: Set<Prefix> = []
        var ruleServers = RuleServers()
        var poolUses: [String: PoolUse] = [:]
        for virtual in translation.virtual { poolUses[virtual.pool, default: PoolUse()].add(virtual) }
        for frontend in translation.published where !frontend.isMasqueraded { ruleServers.add(frontend) }
        for (place, rule) in translation.rules.enumerated() {
            var line = ChainSource.Line(
                place: place, condition: rule.condition, action: .translate, target: Int32(targets.count))
            switch rule.action {
            case .accept:
                line.action = .accept
                destinationLines.append(line)
                sourceLines.append(line)
            case .destination(let target):
                destinationLines.append(line)
                targets.append(TargetRecord(target, place, rule.condition))
                ruleServers.add(target, matching: rule.condition)
            case .source(let target):
                sourceLines.append(line)
                targets.append(TargetRecord(target, .source, place))
                returns.formUnion(target.prefixes)
            case .masquerade(let ports):
                sourceLines.append(line)
                // The address is that of the port where the packet leaves.
                targets.append(
                    TargetRecord(
                        TranslationTarget(.init(high: 0, low: 0, family: .ipv4), ports: ports), .masquerade, place))
            }
        }
        let publishes = router.outside == .hosts && router.routes.contains { Transit.isEntry($0.destination.address) }
        if publishes { returns.formUnion(Transit.families.map(Transit.entryNetwork)) }
        for port in ports {
            for address in port.addresses {
                returns.insert(Prefix(address.address, length: address.address.family.width))
            }
        }
        let floating = translation.floating.map { FloatingRecord($0, of: router, ports) }
        returns.formUnion(floating.map { Prefix($0.address) })
        destinationList = ChainProgram(
            ChainSource(router.path, destinationLines, group: group), tag: .router(router.path), kind: .translation)
        sourceList = ChainProgram(
            ChainSource(router.path, sourceLines, group: group), tag: .router(router.path), kind: .translation)
        let programs = [
            returns, Set(translation.answered.map { Prefix($0, length: $0.family.width) }),
            Set(translation.nodeAddresses.map { Prefix($0) }),
        ].map { AddressGroupProgram(.router(router.path), $0) }
        var entries = ruleServers.entries
        for (name, use) in poolUses { entries += use.entries(of: members(name)) }
        servers = ServerTable(
            .router(router.path), sorted: entries.sorted(), floating: floating.map { Prefix($0.target) })
        self.poolUses = poolUses
        // A provider's address is applied at this host's port, and then leads the packet to its own host.
        let local = ports.first(where: \.isLocalOutside)?.index
        let atLocalPort = zip(translation.floating, floating).compactMap { entry, record -> FloatingRecord? in
            guard let local, record.port >= 0, record.port != local, entry.port == nil,
                router.providerRange(containing: entry.address) != nil
            else { return nil }
            return FloatingRecord(address: record.address, target: record.target, port: local)
        }
        let byTarget = (floating + atLocalPort).onAllUplinks(ports.filter(\.isUplink))
        let arena = Arena()
        let made = TranslationView(
            destinationChain: chains.destination, sourceChain: chains.source, targets: arena.keep(targets),
            floatingByAddress: arena.keep(floating.sorted { $0.address < $1.address }),
            floatingByTarget: arena.keep(byTarget), floatingTargetCount: byTarget.count,
            floatingCount: floating.count, returns: programs[0].view, redirected: servers.addresses.view,
            internalAddresses: servers.internalAddresses.view, answered: programs[1].view,
            serverPorts: servers.ports, targetPorts: servers.targetPorts,
            publishes: publishes, router: .router(router.path),
            vipEntryNumber: translation.vipEntries.first.map(Transit.number) ?? 0,
            nodeAddresses: translation.nodeAddresses.isEmpty ? nil : programs[2].view,
            forwarded: ForwardedPorts(translation, in: arena))
        view = viewArena.keep([made.adding(self.vips)])
        sets = programs
        self.arena = arena
    }
}

extension FloatingRecord {
    fileprivate init(_ entry: FloatingAddress, of router: Router, _ ports: [TranslationProgram.RouterPort]) {
        let provider = router.providerRange(containing: entry.address)
        let name = entry.port ?? provider.map { PortPath(outsideOf: router.path, on: $0.host).name }
        let port = ports.first { port in
            name.map { $0 == port.name } ?? port.addresses.contains { $0.network.contains(entry.address) }
        }
        self.init(address: entry.address, target: entry.target, port: port?.index ?? -1)
    }
}

extension [FloatingRecord] {
    /// Extends the floating IPs of each uplink to the others, except for addresses of its own link. Sorted by target, with a
    /// port's own setting first.
    fileprivate func onAllUplinks(_ uplinks: [TranslationProgram.RouterPort]) -> Self {
        var all = self
        for record in self {
            guard let own = uplinks.first(where: { $0.index == record.port }),
                !own.addresses.contains(where: { $0.network.contains(record.address) })
            else { continue }
            all += uplinks.filter { $0.index != own.index }.map {
                FloatingRecord(address: record.address, target: record.target, port: $0.index, isOfOtherUplink: true)
            }
        }
        return all.sorted {
            ($0.target, $0.isOfOtherUplink ? 1 : 0, $0.port, $0.address) < (
                $1.target, $1.isOfOtherUplink ? 1 : 0, $1.port, $1.address
            )
        }
    }
}

extension TargetRecord {
    fileprivate init(_ target: TranslationTarget, _ kind: Kind, _ place: Int) {
        self.init(
            kind: kind, hasPorts: target.ports != nil, rule: Int32(place), first: target.first, count: target.count,
            ports: target.ports ?? .translation, base: -1)
    }

    fileprivate init(_ target: TranslationTarget, _ place: Int, _ condition: Condition) {
        let ports = target.ports ?? PortRange(0, 0)
        // A range that becomes a range of the same size is translated port by port.
        var base: Int32 = -1
        if let match = condition.destinationPorts, !match.isInverted, !condition.isInverted, match.value.count == 1,
            let range = match.value.first, range.last - range.first == ports.last - ports.first
        {
            base = Int32(range.first)
        }
        self.init(
            kind: .destination, hasPorts: target.ports != nil, rule: Int32(place), first: target.first,
            count: target.count, ports: ports, base: base)
    }

    package func address(_ index: Int) -> IPAddress { first.advanced(by: index) }
}

extension TranslationTarget {
    var prefixes: Set<Prefix> { Set((0..<count).map { Prefix(address($0), length: first.family.width) }) }
}

extension TranslationView {
    static let portsPerTarget = 64

    package func vipEntry(_ family: AddressFamily) -> IPAddress { Transit.address(Int(vipEntryNumber), family) }

    /// Entry of a floating address.
    package func floating(_ address: IPAddress) -> FloatingRecord? {
        let low = (0..<floatingCount).partitionPoint { floatingByAddress[$0].address < address }
        return low < floatingCount && floatingByAddress[low].address == address ? floatingByAddress[low] : nil
    }

    /// Entry of a machine's floating address that is used behind a port of the router; `nil`: behind any port.
    package func floating(of target: IPAddress, port: Int32?) -> FloatingRecord? {
        var low = (0..<floatingTargetCount).partitionPoint { floatingByTarget[$0].target < target }
        while low < floatingTargetCount, floatingByTarget[low].target == target {
            if port == nil || floatingByTarget[low].port == port { return floatingByTarget[low] }
            low += 1
        }
        return nil
    }
}

extension AddressGroupView {
    /// Whether the group holds an address, and how many leading bits of the address decide that.
    package func holds(_ address: IPAddress) -> (isMember: Bool, bits: Int) {
        if address.family == .ipv4 {
            let index = ipv4.find(address.high)
            return ((index % 2 == 0) == ipv4BeginsWithMembers, ipv4.bits4(address.high, index))
        }
        let index = ipv6.find((address.high, address.low))
        return ((index % 2 == 0) == ipv6BeginsWithMembers, ipv6.bits6((address.high, address.low), index))
    }
}
