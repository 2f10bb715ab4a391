// SPDX-License-Identifier: Apache-2.0
import Store
import Topology
import Wire

/// Routers and bridges with their links. Many ports are only counted, so its size follows that of the picture.
struct MapAnswer: Codable, Sendable {
    struct Device: Codable, Sendable {
        var name: String
        /// `router` or `bridge`.
        var kind: String
        var isEnabled: Bool
        var subnets: [String] = []
        /// Names of the linked devices.
        var links: [String] = []
        /// Ports that lead out of the cluster; `hosts` for a router's `outside`.
        var exits: [String] = []
        /// Floating and virtual addresses.
        var addresses: [String] = []
        var hasNAT = false
        /// The security groups of its ports.
        var groups: [String] = []
        /// The number of its workloads that have no security group.
        var ungrouped = 0
        /// Ports that aren't links, by state, the worst first.
        var states: [StateCount] = []
        /// These ports, if they are few.
        var machines: [SearchRow] = []
    }

    struct StateCount: Codable, Sendable {
        var state: String
        var count: Int
    }

    var revision: UInt64
    /// Oldest first.
    var devices: [Device]
    /// Counts unlisted devices too.
    var count: Int
}

extension MapAnswer {
    private static let mostDevices = 1000
    /// The limit for the machines, addresses and groups of a device.
    fileprivate static let mostListed = 6

    init(_ state: ClusterState, of tenant: String?, _ facts: PortFacts) {
        let topology = state.topology
        let keys = topology.keys(of: Router.kind, tenant: tenant) + topology.keys(of: Bridge.kind, tenant: tenant)
        let ordered = keys.map { (state.version(of: $0)?.created ?? 0, $0.path) }.sorted { $0 < $1 }
        revision = topology.revision
        devices = ordered.prefix(Self.mostDevices).map { Device($1, in: topology, facts) }
        count = keys.count
    }
}

extension MapAnswer.Device {
    fileprivate init(_ path: DevicePath, in topology: Topology, _ facts: PortFacts) {
        let router = topology.routers[path]
        let bridge = topology.bridges[path]
        self.init(
            name: "\(path)", kind: router == nil ? "bridge" : "router",
            isEnabled: router?.isEnabled ?? bridge?.isEnabled ?? true)
        subnets = bridge?.subnets.map(\.description) ?? []
        links = Set(topology.ports.linked(of: path).compactMap(\.peer?.device.description)).sorted()
        add(topology.ports.ports(of: path).filter { $0.peer == nil && !$0.isMonitor }, facts)
        guard let router else { return }
        if router.outside == .hosts { exits.append("hosts") }
        let own = Set(router.translation.floating.map(\.address) + router.translation.virtual.map(\.address))
            .union(topology.vips.of(path).flatMap(\.addresses).filter { !$0.isUnspecified })
        addresses = own.sorted().prefix(MapAnswer.mostListed).map(\.description)
        hasNAT = !router.translation.rules.isEmpty || router.outside == .hosts
    }

    private mutating func add(_ ports: [Port], _ facts: PortFacts) {
        var counts: [PortState: Int] = [:]
        var security: Set<Set<String>> = []
        for port in ports {
            counts[facts.hosts.state(of: port), default: 0] += 1
            let own = facts.topology.security(of: port)
            security.insert(own)
            switch port.role {
            case .workload: if own.isEmpty { ungrouped += 1 }
            case .segment, .vxlan, .sharedNIC: exits.append(port.path.name)
            case .uplink, .daemon, .hostEgress, .routerInterface: if port.host != nil { exits.append(port.path.name) }
            case .link, .hostAttachment, .monitor: break
            }
        }
        exits.sort()
        groups = Array(Set(security.joined()).sorted().prefix(MapAnswer.mostListed))
        states = PortState.allCases.compactMap { state in counts[state].map { .init(state: state.rawValue, count: $0) }
        }
        if ports.count <= MapAnswer.mostListed {
            machines = ports.sorted { $0.path < $1.path }.map { SearchRow($0, facts) }
        }
    }
}
