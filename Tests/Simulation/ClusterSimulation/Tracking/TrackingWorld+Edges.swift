// SPDX-License-Identifier: Apache-2.0
import FlowTables
import Topology
import Wire

/// Clients that several edges serve: any host for an announced VIP, and either uplink.
extension TrackingWorld {
    func spreadOverEdges(_ new: inout Connection) {
        let (device, family) = (new.client.device, new.tuple.family)
        if new.client.isOutside, pick(0..<4) > 0 {
            new.edges = cluster.hosts.map { PortPath(outsideOf: device, on: $0.name) }
            new.tuple.destination = TrackingNetwork.address(
                TrackingNetwork.announced, pick(TrackingNetwork.announcedVIPs(of: device.tenant)), family)
            new.tuple.destinationPort = new.service
        } else if new.client.name == "uplink" {
            new.edges = ["uplink", "uplink2"].map { PortPath(device: device, name: $0) }
            new.tuple.source = TrackingNetwork.address(TrackingNetwork.internet, 99, family)
            // This workload is in no pool, so no router translates.
            if pick(0..<4) == 0 {
                new.servers = [machine("m11", like: new.client)]
                new.tuple.destination = address(of: new.servers[0], family)
            }
        }
    }

    func edge(of one: Connection) -> PortPath {
        one.edges[Int(one.tuple.directedHash(upstream.seed) >> 32) % one.edges.count]
    }

    /// Changes the upstream router's ECMP hash, as a route that comes or goes does. Only dense runs let routes flap.
    func rehash() {
        guard isDense || cluster.now > upstream.since + 15 * FlowWorld.second else { return }
        upstream = (upstream.seed + 1, cluster.now)
        say("! new hash")
    }

    /// Moves a connection to the edge of its next request.
    func followHash(_ one: inout Connection, _ index: Int) {
        let edge = edge(of: one)
        if edge == one.client { return }
        // A second failure before the first is over may lose both copies of any state.
        awaitSteadiness()
        while cluster.now < unsteadyUntil { cluster.wait(milliseconds: 10) }
        guard let seen = one.seen, let old = cluster.host(of: one.client) else { return }
        let others = cluster.hosts.filter { $0 !== cluster.host(of: edge) }
        let isEntry = cluster.hasEntry(one.tuple, at: one.client)
        if !one.isTCP, !cluster.hasCopy(of: one.tuple, seen, isEntry: isEntry, outside: others) {
            one.excuse = "moved before its replication"
        }
        say("! rehash: \(one.tuple) from \(old.name)")
        counts["rehashes", default: 0] += 1
        one.client = edge
        connections[index].client = edge
    }
}

extension TrackingWorld.Connection {
    func accepts(_ arrivals: [TrackingCluster.Arrival], as tuple: ConnectionTuple, at receiver: PortPath) -> Bool {
        guard arrivals.count == 1, arrivals[0].tuple == tuple else { return false }
        return arrivals[0].port == receiver || receiver == client && edges.contains(arrivals[0].port)
    }
}
