// SPDX-License-Identifier: Apache-2.0
import HostStack
import Machines
import Topology
import Wire

/// Decides how the ports of guests follow what one host sees. Pure: callers pass the time, and store the changes.
package struct GuestPorts: Sendable {
    /// A change of one port. Each is a transaction of its own, so a refused guest holds up no other.
    package enum Step: Sendable, Equatable {
        case connect(PluggedNIC, DevicePath)
        case release(PortPath)
        /// Notes whether a stopped guest still exists, and in the end deletes its port.
        case review(PortPath)
        /// Moves the settings that were made before the cluster had declarations into one, so that exports have them.
        case declare(PortPath)
    }

    /// A port outlives its interface by this time, so that a migration's target can take it over with its connections.
    package static let releaseSeconds = 2.0

    /// Whether this node may store declarations.
    package var canDeclare = false

    private let host: String
    /// The interfaces that have had their port. After a migration the old one lingers, and must not take the port back.
    private var connected: Set<GuestRelay> = []
    /// The addresses that running guests had before their subnets changed, newest first. An undo of the change brings them back.
    private var formerAddresses: [PortPath: [InterfaceAddress]] = [:]
    private static let mostFormerAddresses = 8
    /// Bridges whose subnets are as at the node's start. Their running guests keep their addresses: up to version 0.6, those didn't
    /// follow subnets, and a new address must not make a guest reachable by an upgrade alone.
    private var unchangedBridges: [DevicePath: Bridge]
    private var unpluggedSince: [PortPath: Double] = [:]
    private var displacedSince: [BridgeMember: Double] = [:]
    private var lastPlanned = 0.0
    private var defined: [String: [GuestNIC]] = [:]
    private var complete: Set<GuestNIC.Source> = []
    private var nodes: Set<String> = []
    private var timeOfDay: UInt32 = 0
    private var inventoryTime: Int64 = 0

    /// - Parameter stored: the topology with which the node has started.
    package init(host: String, stored: Topology = Topology()) {
        self.host = host
        unchangedBridges = stored.bridges.values.filter { $0.hostBridge != nil }.reduce(into: [:]) { $0[$1.path] = $1 }
    }

    package var nextRelease: Double? {
        unpluggedSince.values.map { $0 + Self.releaseSeconds }.filter { $0 > lastPlanned }.min()
    }

    /// The interfaces whose port has been on another host for longer than a migration leaves them behind.
    package var displaced: [BridgeMember] { displacedSince.filter { lastPlanned > $0.value + 30 }.map(\.key) }

    /// - Parameters:
    ///   - ports: all ports of guests, on any host.
    ///   - nodes: the members of the cluster. The guests of other hosts count as stopped.
    ///   - now: monotonic seconds.
    package mutating func steps(
        _ tracker: GuestTracker, ports: [Port], in topology: Topology, nodes: Set<String>, now: Double, timeOfDay: Int64
    ) -> [Step] {
        (defined, complete) = (Dictionary(grouping: tracker.inventory.nics, by: \.id), tracker.inventory.complete)
        (self.nodes, self.timeOfDay) = (nodes, UInt32(clamping: timeOfDay))
        inventoryTime = timeOfDay - Int64((now - tracker.lastPoll).rounded(.up))
        let bridges = Dictionary(
            topology.bridges.values.compactMap { bridge in bridge.hostBridge.map { ($0, bridge.path) } },
            uniquingKeysWith: min)
        unchangedBridges = unchangedBridges.filter { path, old in
            topology.bridges[path].map { ($0.networks, $0.advertised) == (old.networks, old.advertised) } ?? false
        }
        let byID = Dictionary(grouping: ports, by: \.guest?.id)
        var (connections, present): ([Step], Set<PortPath>) = ([], [])
        let (all, displaced) = (tracker.plugged, exchange(&displacedSince, with: [:]))
        lastPlanned = now
        connected.formIntersection(all.map(\.relay))
        for plugged in all {
            guard let bridge = bridges[plugged.member.bridge] else { continue }
            let port = byID[plugged.nic.id]?.first { $0.path.device == bridge }
            if let port { present.insert(port.path) }
            if port?.interface(on: host) == plugged.relay.boundName {
                connected.insert(plugged.relay)
            } else if port?.host != nil {
                displacedSince[plugged.member] = displaced[plugged.member] ?? now
            }
            if port.map({ isOutdated($0, for: plugged, in: topology) }) ?? true {
                connections.append(.connect(plugged, bridge))
                if let port, port.host == host { remember(port) }
            }
        }
        formerAddresses = formerAddresses.filter { present.contains($0.key) }
        let since = exchange(&unpluggedSince, with: [:])
        var steps: [Step] = []
        for port in ports where !present.contains(port.path) {
            if port.interface(on: host) != nil {
                let start = since[port.path] ?? now
                unpluggedSince[port.path] = start
                if port.next != nil || now >= start + Self.releaseSeconds
                    || !connections.isEmpty && exists(port, in: topology) == false
                {
                    steps.append(.release(port.path))
                }
            } else if !isBoundOnNode(port), reviewed(port, in: topology) != port {
                steps.append(.review(port.path))
            }
        }
        for port in ports where canDeclare && port.guest?.host == host && port.withoutOwnSettings != port {
            steps.append(.declare(port.path))
        }
        // Last, so that a new guest can have the name of one that was just deleted.
        return steps + connections
    }

    package mutating func noteDone(_ step: Step) {
        if case .connect(let plugged, _) = step { connected.insert(plugged.relay) }
    }

    /// Decides again, because the topology may be newer than the one that the step was planned from.
    package func perform(_ step: Step, in edit: inout TopologyEdit) throws {
        switch step {
        case .connect(let plugged, let path):
            guard let bridge = edit.topology.bridges[path], bridge.hostBridge == plugged.member.bridge else { return }
            try connect(plugged, to: bridge, in: &edit)
        case .release(let path):
            guard let port = edit.topology.ports[path], port.guest != nil, let interface = port.interface(on: host)
            else { return }
            edit.release(HostInterface(host: host, interface: interface))
            try perform(.review(path), in: &edit)
        case .review(let path):
            guard let port = edit.topology.ports[path], port.guest != nil, !isBoundOnNode(port) else { return }
            if let kept = reviewed(port, in: edit.topology) { edit.put(kept) } else { edit.delete(port.key) }
        case .declare(let path):
            guard let port = edit.topology.ports[path], port.withoutOwnSettings != port else { return }
            edit.declare(changesFrom: port.withoutOwnSettings, to: port)
        }
    }

    // MARK: - Running guests

    private mutating func remember(_ port: Port) {
        let older = formerAddresses[port.path, default: []].filter { !port.addresses.contains($0) }
        formerAddresses[port.path] = Array((port.addresses + older).prefix(Self.mostFormerAddresses))
    }

    private func isOutdated(_ port: Port, for plugged: PluggedNIC, in topology: Topology) -> Bool {
        if updated(port, for: plugged, in: topology) != port { return true }
        guard port.host == host, followsSubnets(port), let bridge = topology.bridges[port.path.device] else {
            return false
        }
        return !GuestAddresses(of: port, plugged.nic, on: bridge).areCurrent
    }

    private func followsSubnets(_ port: Port) -> Bool {
        port.host == nil || port.host == host && unchangedBridges[port.path.device] == nil
    }

    /// A port as it should be while its guest is plugged in here.
    private func updated(_ old: Port, for plugged: PluggedNIC, in topology: Topology) -> Port {
        var port = old
        let (nic, interface) = (plugged.nic, plugged.relay.boundName)
        if let other = port.host, other != host {
            // It moves with the guest's first frame here, or when the other host releases it.
            if !connected.contains(plugged.relay) { port.next = HostInterface(host: host, interface: interface) }
            return port
        }
        port = port.withoutDeclarations
        let bridge = topology.bridges[port.path.device]
        if let former = port.guest?.name, former != nic.name, port.workloadName == nil,
            [port.declaredName, port.qualifiedName].contains(where: { bridge?.declaration(named: $0) != nil })
        {
            // A rename must not take a guest out of its groups.
            port.workloadName = former
        }
        port.attachment = .exterior(host: host, interface: interface)
        if let mac = nic.mac { (port.mac, port.learnedAt) = (mac, nil) }
        // The guest's name resolves too if the port has another, unless it would take a name from a neighbor.
        if let former = port.guest?.name, former != nic.name { port.aliases.remove(former) }
        if let name = nic.name, name != port.path.name, !port.aliases.contains(name), port.aliases.count < 16,
            topology.holders(ofName: name, on: port.path.device).isEmpty
        {
            port.aliases.insert(name)
        }
        var guest = AdoptedNIC.blank
        (guest.id, guest.name, guest.host, guest.interface) = (nic.id, nic.name, host, plugged.member.name)
        port.guest = guest
        return port.following(bridge)
    }

    private func connect(_ plugged: PluggedNIC, to bridge: Bridge, in edit: inout TopologyEdit) throws {
        let nic = plugged.nic
        let all = edit.topology.ports(of: bridge.path)
        let own = all.first { $0.guest?.id == nic.id }
        for var other in all where other.path != own?.path {
            if other.guest?.deletedAt != nil, other.mac == nic.mac || own == nil && nic.name.map(other.hasName) == true
            {
                edit.delete(other.key)
            } else if other.mac == nic.mac, other.learnedAt != nil, other.guest != nil {
                // What a hypervisor assigns counts more than what an unidentified guest has sent.
                other.forgetMAC()
                edit.put(other)
            } else if other.mac == nic.mac {
                throw MachineError(
                    .inUse, "its MAC \(other.mac)", "belongs to \(other.path)",
                    "give the guest another MAC, or delete that port")
            }
        }
        var port = own ?? newPort(for: plugged, on: bridge, in: edit.topology)
        if port.host == nil, !bridge.networks.isEmpty {
            try takeFixedAddresses(for: plugged, to: &port, on: bridge, in: &edit)
        }
        let current = GuestAddresses(of: port, nic, on: bridge)
        if followsSubnets(port), !current.areCurrent {
            let pool = AddressPool(of: bridge, in: edit.topology, except: port.path)
            let former = formerAddresses[port.path, default: []].filter { own in
                pool.isFree(own.address)
                    && edit.topology.leases.holder(own.address, bridge.path)?.port ?? port.path == port.path
                    && bridge.networks.contains { $0.isHost(own.address) }
            }
            port.addresses = try addresses(at: port.path, kept: current.kept + former, on: bridge, in: &edit)
            port.take(current.kept)
        }
        edit.put(updated(port, for: plugged, in: edit.topology))
    }

    /// Gives a starting guest its declared addresses, or else the static ones of its hypervisor.
    private func takeFixedAddresses(
        for plugged: PluggedNIC, to port: inout Port, on bridge: Bridge, in edit: inout TopologyEdit
    )
        throws
    {
        let named = updated(port, for: plugged, in: edit.topology)
        let declared = bridge.declarations(for: named).compactMap(\.addresses).last ?? []
        let configured = plugged.nic.addresses.compactMap { address in
            bridge.networks.first { $0.isHost(address) }.map { InterfaceAddress(address, length: $0.length) }
        }.filter { own in !declared.contains { $0.address.family == own.address.family } }
        for other in edit.topology.ports(of: bridge.path)
        where other.guest?.deletedAt != nil && other.path != port.path
            && other.addresses.contains(where: (declared + configured).contains)
        {
            edit.delete(other.key)
        }
        if !configured.allSatisfy(port.addresses.contains) {
            // A hypervisor's user may choose any address, but not that of a neighbor.
            let pool = AddressPool(of: bridge, in: edit.topology, except: port.path)
            let leases = edit.topology.leases
            if let taken = configured.first(where: {
                !pool.isFree($0.address) || leases.holder($0.address, bridge.path) != nil
            }) {
                throw MachineError(
                    .inUse, "its static address \(taken.address)", "is in use on \(bridge.path)",
                    "give the guest another address, or let it use DHCP; selvage find \(taken.address) shows the owner")
            }
        }
        port.take(configured + edit.topology.freeDeclaredAddresses(of: named))
    }

    private func newPort(for plugged: PluggedNIC, on bridge: Bridge, in topology: Topology) -> Port {
        var name = plugged.nic.name ?? plugged.member.name
        if !topology.holders(ofName: name, on: bridge.path).isEmpty {
            name = "\(name.prefix(58))-\(shortHash(plugged.nic.id, 4))"
        }
        let place = HostInterface(host: host, interface: plugged.relay.boundName)
        var port = Port(path: topology.freePath(on: bridge.path, like: name, at: place) { _ in false }, kind: .bridge)
        port.owner = plugged.nic.source.rawValue
        return port
    }

    /// One address of each family of the bridge. If none is free, deleted guests give up theirs.
    private func addresses(at path: PortPath, kept: [InterfaceAddress], on bridge: Bridge, in edit: inout TopologyEdit)
        throws -> [InterfaceAddress]
    {
        while true {
            do {
                return try AddressPool(of: bridge, in: edit.topology, except: path).addresses(
                    for: path.name, kept: kept)
            } catch {
                let deleted = edit.topology.ports(of: bridge.path).compactMap { port in
                    port.guest?.deletedAt.map { ($0, port.key) }
                }
                guard let (_, oldest) = deleted.min(by: <) else { throw error }
                edit.delete(oldest)
            }
        }
    }

    // MARK: - Stopped guests

    /// Whether a hypervisor of this host has the port's NIC; `nil` if it can't be asked.
    private func exists(_ port: Port, in topology: Topology) -> Bool? {
        guard let source = port.owner.flatMap(GuestNIC.Source.init) else { return nil }
        guard let linuxBridge = topology.bridges[port.path.device]?.hostBridge, source != .unidentified else {
            return false
        }
        if defined[port.guest?.id ?? ""]?.contains(where: { $0.mayBe(on: linuxBridge) }) == true { return true }
        return complete.contains(source) ? false : nil
    }

    private func isBoundOnNode(_ port: Port) -> Bool { port.host.map(nodes.contains) == true || port.next != nil }

    /// The port of a stopped guest as it should be; `nil` to delete it. Only the guest's last host says that it is gone. Any other
    /// host that has the guest contradicts within the retention time, and is responsible from then on.
    ///
    /// A host without a node may rejoin, as after a restore, so its guests are gone only when the host is deleted too.
    private func reviewed(_ old: Port, in topology: Topology) -> Port? {
        guard var guest = old.guest else { return old }
        let (exists, isOrphan) = (exists(old, in: topology), !nodes.contains(guest.host))
        if guest.host == host { guest.interface = nil }
        if exists == true {
            // An inventory from before the deletion proves nothing.
            if guest.deletedAt.map({ $0 < inventoryTime }) ?? isOrphan { (guest.deletedAt, guest.host) = (nil, host) }
        } else if topology.hosts[guest.host] == nil && isOrphan || guest.host == host && exists == false {
            let since = guest.deletedAt ?? timeOfDay
            let retention = topology.bridges[old.path.device]?.guestRetentionSeconds ?? 0
            if old.owner == GuestNIC.Source.unidentified.rawValue || Int(timeOfDay) - Int(since) >= retention {
                return nil
            }
            guest.deletedAt = since
        }
        var port = old
        if port.host != nil { port.advance() }
        port.guest = guest
        return port
    }
}

extension Port {
    /// A guest's port with only the settings that it got from its hypervisor and from declarations.
    fileprivate var withoutOwnSettings: Port {
        guard undeclared.isEmpty else { return self }
        var port = self
        port.security = []
        port.allowed = []
        port.groups = []
        port.filters = Filters()
        port.quality = PortQuality()
        port.userLabels = [:]
        port.isEnabled = true
        port.aliases = aliases.filter { $0 == guest?.name }
        return port
    }

    fileprivate func hasName(_ name: String) -> Bool {
        path.name.lowercased() == name || aliases.contains { $0.lowercased() == name }
    }
}

extension Topology {
    fileprivate func holders(ofName name: String, on bridge: DevicePath) -> [Port] {
        ports.ports(of: bridge).filter { $0.hasName(name) }
    }
}
