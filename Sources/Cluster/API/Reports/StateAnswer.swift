// SPDX-License-Identifier: Apache-2.0
import Agent
import Fabric
import FlowState
import FlowTables
import Linux
import Simulation
import Topology
import Wire

/// Flow state that a host knows.
package struct StateAnswer: Codable, Sendable {
    /// A tracked connection.
    package struct Connection: Codable, Sendable {
        /// The bridge or router that tracks the connection.
        package var zone: String
        /// The first packet: `tcp 10.0.0.1:1025 > 10.0.0.2:80`.
        package var connection: String
        /// For TCP `opening`, `open`, `closing` or `closed`; otherwise `unanswered` or `answered`.
        package var state: String
        /// Seconds since the last packet.
        package var idleSeconds: Double
        /// Seconds since the first packet.
        package var ageSeconds: Double
        /// Seconds until the entry expires if no packet follows.
        package var leftSeconds: Double
    }
    /// A connection with address translation.
    package struct Translation: Codable, Sendable {
        package var router: String
        /// The first packet as received: `tcp 10.0.0.1:1025 > 10.0.0.2:80`.
        package var connection: String
        /// The first packet after translation.
        package var becomes: String
        /// Same values as ``Connection/state``.
        package var state: String
        /// Seconds since the last packet.
        package var idleSeconds: Double
        /// Seconds since the first packet.
        package var ageSeconds: Double
        /// Seconds until the entry expires if no packet follows.
        package var leftSeconds: Double
    }
    /// Ports of an address that are leased to the host for source translation.
    package struct Ports: Codable, Sendable {
        package var router: String
        package var address: String
        /// Port ranges, such as `1024-1151`.
        package var ports: [String]
        /// Number of connections from this host that use these ports.
        package var used: Int
    }
    /// Limited in number, most recently used first.
    package var connections: [Connection]
    /// Total number.
    package var count: Int
    /// Entries rejected because the table was full.
    package var refused: UInt64
    /// Limited in number, most recently used first.
    package var translations: [Translation]? = []
    /// Total number.
    package var translationCount: Int? = 0
    /// Entries rejected because the table was full.
    package var translationsRefused: UInt64? = 0
    /// Ports leased to the host for source translation.
    package var ports: [Ports]? = []
    /// Table usage by tenant.
    package var tenants: [Tenant]? = []
    /// DHCP leases, sorted by bridge and address.
    package var leases: [Lease]? = []
    /// Multicast memberships, sorted by bridge and group.
    package var groups: [Group]? = []

    /// A port with a member of a multicast group.
    package struct Group: Codable, Sendable {
        package var bridge: String
        /// 0: untagged.
        package var vlan: UInt16
        /// The group's address. `nil`: the port leads to a multicast router.
        package var group: String?
        /// The requested source address. `nil`: any source.
        package var source: String?
        package var port: String
        /// Seconds until the membership expires.
        package var leftSeconds: Double
    }

    /// An address leased by a bridge's DHCP.
    package struct Lease: Codable, Sendable {
        package var bridge: String
        package var address: String
        /// The port from which the address was requested.
        package var port: String
        /// Whether a machine uses the address. If false, the address is blocked, because another device was found to use it.
        package var isTaken: Bool
        /// Seconds until the lease expires.
        package var leftSeconds: Double
    }

    /// Connections that started at a tenant's ports on this host.
    package struct Tenant: Codable, Sendable {
        package var name: String
        package var connections: Int
        /// Connections beyond the tenant's share of the table.
        package var connectionsRefused: UInt64
        package var translations: Int
        /// Translated connections beyond the tenant's share of the table.
        package var translationsRefused: UInt64
    }
}

extension StateAnswer {
    /// Rows of each kind in an answer, at most.
    private static let mostRows = 1000

    init(_ agent: Agent, matching text: String?) {
        let topology = agent.topology
        var zones: [Wire.Tag: String] = [:]
        for path in topology.bridges.keys { zones[.bridge(path)] = path.description }
        for path in topology.routers.keys { zones[.router(path)] = path.description }
        let now = monotonicNanoseconds()
        agent.collectConnections()
        let records = agent.state.connections(limit: Self.mostRows) { [zones] record in
            guard let text else { return true }
            return "\(zones[record.zone] ?? "") \(record.tuple)".contains(text)
        }
        let (count, refused) = agent.state.connectionCount
        self.init(
            connections: records.sorted { $0.life.used > $1.life.used }.map { record in
                .init(
                    record.tuple, record.life, zone: zones[record.zone] ?? "a device that is gone",
                    agent.state.lifetimes(in: record.zone), now: now)
            }, count: count, refused: refused)
        let shown = agent.state.translations(limit: Self.mostRows) { [zones] record in
            guard let text else { return true }
            return "\(zones[record.zone] ?? "") \(record.original) \(record.reply.reversed)".contains(text)
        }
        self.translations = shown.sorted { $0.life.used > $1.life.used }.map { record in
            .init(
                router: zones[record.zone] ?? "a router that is gone", connection: record.original.description,
                becomes: record.reply.reversed.description, state: record.life.phase.rawValue,
                idleSeconds: seconds(record.life.used, now), ageSeconds: seconds(record.life.created, now),
                leftSeconds: seconds(now, agent.state.lifetimes(in: record.zone).expiry(of: record.life)))
        }
        (self.translationCount, self.translationsRefused) = agent.state.translationCount
        var pools: [Ports] = []
        for pool in agent.state.withPorts({ $0.pools }) where !pool.blocks.isEmpty {
            let router = zones[pool.key.zone] ?? "a router that is gone"
            if let text, !"\(router) \(pool.key.address)".contains(text) { continue }
            pools.append(
                .init(
                    router: router, address: pool.key.address.description,
                    ports: PortBlock.ranges(of: pool.blocks).map(\.description), used: pool.used))
        }
        self.ports = pools.sorted { ($0.router, $0.address) < ($1.router, $1.address) }
        let ports = Dictionary(
            topology.ports.keys.map { (Wire.Tag.port($0), $0.description) },
            uniquingKeysWith: { first, _ in first })
        let leases = Lease.all(agent) { _ in true }
        let meant = leases.filter { lease in
            text.map { "\(lease.bridge) \(lease.address) \(lease.port)".contains($0) } ?? true
        }
        self.leases = Array(meant.prefix(Self.mostRows))
        self.groups = agent.state.groupMembers
            .map { member, ends in
                Group(
                    bridge: zones[member.bridge] ?? "a bridge that is gone", vlan: member.vlan,
                    group: member.isRouter ? nil : member.group.description,
                    source: member.isAnySource ? nil : member.source.description,
                    port: ports[member.port] ?? "a port that is gone", leftSeconds: seconds(now, ends))
            }
            .filter { group in text.map { "\(group.bridge) \(group.group ?? "") \(group.port)".contains($0) } ?? true }
            .sorted { ($0.bridge, $0.vlan, $0.group ?? "", $0.port) < ($1.bridge, $1.vlan, $1.group ?? "", $1.port) }
            .prefix(Self.mostRows).map(\.self)
        let (own, translated) = agent.state.countsByTenant
        self.tenants = topology.tenants.compactMap { name in
            let tag = Wire.Tag.tenant(name)
            let tenant = Tenant(
                name: name, connections: own.counts[tag] ?? 0, connectionsRefused: own.refused[tag] ?? 0,
                translations: translated.counts[tag] ?? 0, translationsRefused: translated.refused[tag] ?? 0)
            let isQuiet =
                tenant.connections == 0 && tenant.translations == 0 && tenant.connectionsRefused == 0
                && tenant.translationsRefused == 0
            return isQuiet ? nil : tenant
        }
    }
}

extension StateAnswer.Connection {
    init(_ tuple: ConnectionTuple, _ life: ConnectionLife, zone: String, _ lifetimes: ConnectionLifetimes, now: UInt64)
    {
        self.init(
            zone: zone, connection: tuple.description, state: life.phase.rawValue, idleSeconds: seconds(life.used, now),
            ageSeconds: seconds(life.created, now), leftSeconds: seconds(now, lifetimes.expiry(of: life)))
    }
}

extension StateAnswer.Lease {
    /// In order of bridge and address.
    static func all(_ agent: Agent, on isMeant: (DevicePath) -> Bool) -> [Self] {
        let topology = agent.topology
        let given = Dictionary(grouping: agent.state.givenAddresses.filter { $0.lease.seconds > 1 }, by: \.bridge)
        let now = monotonicNanoseconds()
        return topology.bridges.keys.filter(isMeant).sorted().flatMap { bridge -> [Self] in
            guard let leases = given[.bridge(bridge)] else { return [] }
            let ports = Dictionary(topology.ports.ports(of: bridge).map { (Wire.Tag.port($0.path), $0.path) }) { $1 }
            return leases.sorted { $0.address < $1.address }.map { lease in
                Self(
                    bridge: "\(bridge)", address: "\(lease.address)",
                    port: ports[lease.port]?.description ?? "a port that is gone",
                    isTaken: lease.lease.client != 0, leftSeconds: seconds(now, lease.ends))
            }
        }
    }
}

private func seconds(_ from: UInt64, _ to: UInt64) -> Double { to > from ? Double(to - from) / 1e9 : 0 }
