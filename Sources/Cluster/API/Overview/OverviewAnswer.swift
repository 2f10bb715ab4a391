// SPDX-License-Identifier: Apache-2.0
import Answers
import Topology
import Wire

/// The problems, hosts and uplinks of the cluster.
struct OverviewAnswer: Codable, Sendable {
    struct HostRow: Codable, Sendable {
        var name: String
        var datapath: String
        var ports: Int
        var tunnels: Int
        var encryptedTunnels: Int
        /// The far hosts of its tunnels that aren't known to work.
        var unreached: [String]
        var isDrained: Bool
    }

    /// A BGP session, or an uplink without one.
    struct UplinkRow: Codable, Sendable {
        var port: String
        var host: String
        var peer: String?
        var state: String
        var accepted: Int
        var announced: Int
    }

    var problems: [Trouble] = []
    /// Counts unlisted problems too.
    var count = 0
    /// Those that answered. Tenants get none.
    var hosts: [HostRow] = []
    var uplinks: [UplinkRow] = []
}

extension OverviewAnswer {
    private static let mostProblems = 100

    /// - Parameter viewer: the tenant whose key asks.
    init(_ states: HostStates, in topology: Topology, for viewer: String?) {
        self.init()
        var all = Self.absences(states, topology, viewer)
        for (name, host) in states.summaries.sorted(by: { $0.key < $1.key }) {
            all += host.troubles.compactMap { $0.shown(to: viewer) }
            for uplink in host.uplinks where viewer == nil || PortPath(uplink.port)?.device.tenant == viewer {
                uplinks += Self.rows(of: uplink, on: name)
            }
            guard viewer == nil else { continue }
            hosts.append(
                HostRow(
                    name: name, datapath: host.datapath, ports: host.ports, tunnels: host.tunnels.count,
                    encryptedTunnels: host.tunnels.count(where: \.encrypted),
                    unreached: host.tunnels.filter { $0.state != "up" }.map(\.host), isDrained: topology.isDrained(name)
                ))
        }
        let distinct = Self.merged(all.filter { !$0.isWarning } + all.filter(\.isWarning))
        problems = Array(distinct.prefix(Self.mostProblems))
        count = distinct.count
    }

    /// Nodes that don't answer, and hosts that have ports but no node.
    private static func absences(_ states: HostStates, _ topology: Topology, _ viewer: String?) -> [Trouble] {
        Set(topology.hosts.keys).union(states.silent).subtracting(states.summaries.keys).sorted().compactMap { host in
            if viewer == nil, states.silent.contains(host) {
                return Trouble(
                    hosts: [], cause: "the node on \(host) isn't responding",
                    remedy: "on \(host), run: selvage doctor")
            }
            guard
                topology.ports.bound(to: host).values.joined().contains(where: {
                    viewer ?? $0.device.tenant == $0.device.tenant
                })
            else { return nil }
            return viewer == nil
                ? Trouble(
                    hosts: [], cause: "\(host) has ports, but no node",
                    remedy: "rejoin the host, or move the ports listed by: selvage get ports --host \(host)")
                : Trouble(
                    hosts: [], cause: "a host that runs your workloads isn't responding", remedy: "contact an operator")
        }
    }

    /// One trouble for each cause, with all hosts that report it.
    private static func merged(_ troubles: [Trouble]) -> [Trouble] {
        var byCause = Dictionary(grouping: troubles, by: \.cause)
        return troubles.compactMap { trouble in
            guard let alike = byCause.removeValue(forKey: trouble.cause) else { return nil }
            var trouble = trouble
            trouble.hosts = alike.flatMap(\.hosts)
            return trouble
        }
    }

    private static func rows(of uplink: UplinkAnswer, on host: String) -> [UplinkRow] {
        if uplink.peers.isEmpty {
            return [UplinkRow(port: uplink.port, host: host, state: "down", accepted: 0, announced: 0)]
        }
        return uplink.peers.map {
            UplinkRow(
                port: uplink.port, host: host, peer: $0.address, state: $0.state, accepted: $0.accepted,
                announced: $0.announced)
        }
    }
}

extension Trouble {
    fileprivate func shown(to viewer: String?) -> Trouble? {
        guard let viewer else { return self }
        guard tenant == viewer else { return nil }
        guard let port else { return Trouble(hosts: [], tenant: tenant, cause: cause, remedy: remedy) }
        // The reason may name the host's own interfaces and addresses.
        return Trouble(
            hosts: [], tenant: tenant, port: port,
            cause: ReleasedText.summary(ofUnboundPort: cause) + ": its host can't use its interface", remedy: remedy)
    }
}
