// SPDX-License-Identifier: Apache-2.0
import HashTreeCollections
import Topology
import Wire

/// Compiled service chains: the services of each port, and the ports whose traffic returns by a service's port.
package struct HopTable: Sendable {
    /// A service that a port's traffic goes through.
    package struct Hop: Sendable {
        /// The port whose traffic goes through the service.
        package let port: PortPath
        package let hop: ServiceHop
        /// Compiled conditions; `nil`: all packets match.
        package let program: ChainProgram?
        /// The service's ports, see ``ServiceHop``; -1: it doesn't exist.
        package var near: Int32
        package var far: Int32

        /// The service's port that packets leave by.
        package func entry(isSent: Bool) -> Int32 { isSent ? near : far }
    }

    /// Traffic that may return by a service's port.
    package struct Return: Sendable {
        /// The port whose traffic it is, and the service's index in ``ofPort`` there.
        package var port: Int32
        package var place: Int
        /// Whether packets from the port's machine return here, and whether packets to the machine do.
        package var isSent: Bool
        package var isGot: Bool
    }

    package private(set) var ofPort: [Int32: [Hop]] = [:]
    /// Entries by the service's port, the VLAN, and the port whose traffic it is. Ports that share the first two are in one
    /// network.
    package private(set) var returns: [Int32: [UInt16: [Int32: Return]]] = [:]
    /// Ports of services. True: some traffic goes there without a VLAN.
    package private(set) var servicePorts: [Int32: Bool] = [:]

    package var isEmpty: Bool { ofPort.isEmpty }

    init() {}

    /// Compiles the services of a topology whose ports have their indices in `tables`.
    ///
    /// - Parameter old: the previous table, whose compiled conditions are reused. It must have the same address groups.
    init(_ topology: Topology, _ tables: FabricTables, after old: HopTable?) {
        for path in topology.ports.served.keys.sorted() {
            guard let port = tables.index(of: path), let services = topology.ports.served[path] else { continue }
            let known = old?.ofPort[port] ?? []
            var hops: [Hop] = []
            for (place, service) in services.enumerated() {
                let near = tables.index(of: service.near) ?? -1
                let far = tables.index(of: service.far) ?? -1
                let program =
                    known.first { $0.port == path && $0.hop.conditions == service.conditions }?.program
                    ?? ChainProgram(
                        matching: service.conditions, path.device, tag: .port(path), tables)
                hops.append(Hop(port: path, hop: service, program: program, near: near, far: far))
                for end in [near, far] where end >= 0 {
                    servicePorts[end] = servicePorts[end] == true || service.vlan == 0
                }
                if near == far {
                    add(
                        near, service.vlan,
                        Return(
                            port: port, place: place, isSent: service.takesSent,
                            isGot: service.takesGot))
                } else {
                    if service.takesSent {
                        add(far, service.vlan, Return(port: port, place: place, isSent: true, isGot: false))
                    }
                    if service.takesGot {
                        add(near, service.vlan, Return(port: port, place: place, isSent: false, isGot: true))
                    }
                }
            }
            ofPort[port] = hops
        }
    }

    private mutating func add(_ service: Int32, _ vlan: UInt16, _ entry: Return) {
        if service >= 0 { returns[service, default: [:]][vlan, default: [:]][entry.port] = entry }
    }

    /// Length of the longest bitmap of conditions, words.
    package var words: Int { ofPort.values.joined().map { $0.program?.view.words ?? 0 }.max() ?? 0 }
}

extension TopologyDifference {
    /// Ports of services whose traffic changes.
    func servicePorts(_ old: Topology, _ new: Topology) -> Set<PortPath> {
        if old.ports.served.isEmpty, new.ports.served.isEmpty { return [] }
        var found: Set<PortPath> = []
        for path in ports {
            let (was, now) = (old.ports.served[path] ?? [], new.ports.served[path] ?? [])
            if was != now { found.formUnion((was + now).flatMap(\.ports)) }
        }
        return found
    }

    /// Tags of flows for packets that return by these ports, and of floods: service ports aren't reached by a bridge's flood key.
    func serviceTags(from old: Topology, to new: Topology) -> Set<Tag> {
        Set(servicePorts(old, new).flatMap { [.port($0), .flood(bridge: .bridge($0.device))] })
    }

    /// Whether a change of the topology requires another table.
    func changesServices(_ old: Topology, _ new: Topology) -> Bool {
        if old.ports.served.isEmpty, new.ports.served.isEmpty { return false }
        return !addressGroups.isEmpty
            || ports.contains {
                old.ports.served[$0] != nil || new.ports.served[$0] != nil || old.ports.served.isService($0)
                    || new.ports.served.isService($0)
            }
    }
}
