// SPDX-License-Identifier: Apache-2.0
import Agent
import Answers
import Fabric
import FlowState
import FlowTables
import Linux
import Simulation
import Topology
import Wire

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
                    record.tuple, record.life, zone: zones[record.zone] ?? "a deleted device",
                    agent.state.lifetimes(in: record.zone), now: now)
            }, count: count, refused: refused)
        let shown = agent.state.translations(limit: Self.mostRows) { [zones] record in
            guard let text else { return true }
            return "\(zones[record.zone] ?? "") \(record.original) \(record.reply.reversed)".contains(text)
        }
        self.translations = shown.sorted { $0.life.used > $1.life.used }.map { record in
            .init(
                router: zones[record.zone] ?? "a deleted router", connection: record.original.description,
                becomes: record.reply.reversed.description, state: record.life.phase.rawValue,
                idleSeconds: seconds(record.life.used, now), ageSeconds: seconds(record.life.created, now),
                leftSeconds: seconds(now, agent.state.lifetimes(in: record.zone).expiry(of: record.life)))
        }
        (self.translationCount, self.translationsRefused) = agent.state.translationCount
        var pools: [Ports] = []
        for pool in agent.state.withPorts({ $0.pools }) where !pool.blocks.isEmpty {
            let router = zones[pool.key.zone] ?? "a deleted router"
            if let text, !"\(router) \(pool.key.address)".contains(text) { continue }
            pools.append(
                .init(
                    router: router, address: pool.key.address.description,
                    ports: PortBlock.ranges(of: pool.blocks).map(\.description), used: pool.used))
        }
        self.ports = pools.sorted { ($0.router, $0.address) < ($1.router, $1.address) }
        self.lent = Array(LentPorts.all(agent.state, zones: zones, matching: text).prefix(Self.mostRows))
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
                    bridge: zones[member.bridge] ?? "a deleted bridge", vlan: member.vlan,
                    group: member.isRouter ? nil : member.group.description,
                    source: member.isAnySource ? nil : member.source.description,
                    port: ports[member.port] ?? "a deleted port", leftSeconds: seconds(now, ends))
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

extension StateAnswer.LentPorts {
    /// - Parameter text: also matches as `:PORT` or `ADDRESS:PORT`, so that an external port leads to its workload.
    fileprivate static func all(_ state: StateTable, zones: [Wire.Tag: String], matching text: String?) -> [Self] {
        let (blocks, loans) = state.allLentPorts
        let port = text.flatMap { $0.contains(":") ? $0.split(separator: ":").last : nil }.flatMap { UInt16($0) }
        func line(
            _ pool: TranslationPorts.Key, _ ipProtocol: UInt8, _ ports: String, _ client: IPAddress, hasPort: Bool
        ) -> Self? {
            let router = zones[pool.zone] ?? "a deleted router"
            let address = pool.address.family == .ipv6 ? "[\(pool.address)]" : "\(pool.address)"
            let words = "\(router) \(client) \(address)" + (hasPort ? ":\(port ?? 0)" : "")
            guard text.map({ words.contains($0) }) ?? true else { return nil }
            return Self(
                router: router, address: "\(pool.address)", protocol: ipProtocol == IPProtocol.tcp ? "tcp" : "udp",
                ports: ports, client: "\(client)")
        }
        let ofBlocks = blocks.compactMap { block in
            let ports = PortRange(block.ports.lowerBound, block.ports.upperBound)
            return line(
                block.pool, block.ipProtocol, "\(ports)", block.client, hasPort: port.map(ports.contains) == true)
        }
        let ofLoans = loans.compactMap { loan in
            let group = loan.group
            return line(
                .init(zone: group.router, address: group.address), IPProtocol.tcp,
                "\(group.span) \(group.ports.isMultiple(of: 2) ? "even" : "odd")", loan.client,
                hasPort: port.map { $0 & PortLoan.mask } == group.ports)
        }
        return (ofBlocks + ofLoans).sorted { ($0.router, $0.address, $0.ports) < ($1.router, $1.address, $1.ports) }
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
            var ports: [Wire.Tag: String] = [:]
            for port in topology.ports.ports(of: bridge) {
                (ports[.port(port.path)], ports[port.parkedLeases]) = ("\(port.path)", "formerly \(port.path)")
            }
            return leases.sorted { $0.address < $1.address }.map { lease in
                Self(
                    bridge: "\(bridge)", address: "\(lease.address)",
                    port: ports[lease.port] ?? "a deleted port",
                    isTaken: lease.lease.client != 0, leftSeconds: seconds(now, lease.ends))
            }
        }
    }
}

private func seconds(_ from: UInt64, _ to: UInt64) -> Double { to > from ? Double(to - from) / 1e9 : 0 }
