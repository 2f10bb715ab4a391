// SPDX-License-Identifier: Apache-2.0
import FlowTables
import Topology
import Wire

/// Clients that several edges serve: any host for an announced VIP, and any uplink. Replies from outside take any uplink, too.
extension TrackingWorld {
    func spreadOverEdges(_ new: inout Connection) {
        let (device, family) = (new.client.device, new.tuple.family)
        let uplinks = TrackingNetwork.uplinks.keys.sorted().map {
            PortPath(device: machine("uplink", like: new.client).device, name: $0)
        }
        if new.hasSNAT {
            // The workload without a group has no firewall to keep state for.
            new.hasSNAT = !isGuarded(new.client) || Bool.random(using: &random)
            new.tuple.destination = TrackingNetwork.address(
                TrackingNetwork.internet, new.hasSNAT ? TrackingNetwork.publicServer : 98, family)
            (new.servers, new.returnEdges) = (uplinks, uplinks)
        } else if new.client.isOutside, pick(0..<4) > 0 {
            new.edges = cluster.hosts.map { PortPath(outsideOf: device, on: $0.name) }
            new.tuple.destination = TrackingNetwork.address(
                TrackingNetwork.announced, pick(TrackingNetwork.announcedVIPs(of: device.tenant)), family)
            new.tuple.destinationPort = new.service
        } else if new.client.name == "uplink" {
            new.edges = uplinks
            new.tuple.source = TrackingNetwork.address(TrackingNetwork.internet, 99, family)
            // This workload is in no pool, so no router translates.
            if pick(0..<4) == 0 {
                new.servers = [machine("m11", like: new.client)]
                new.tuple.destination = address(of: new.servers[0], family)
            }
        }
    }

    /// A connection with the tuple that the NAT has given to an open one of the same outside client.
    func directTwin() -> Connection? {
        let translated = connections.filter {
            $0.client.isUplink && $0.service == openPort && $0.seen?.tuple.destination != $0.tuple.destination
        }
        guard let other = translated.randomElement(using: &random), let seen = other.seen else { return nil }
        var twin = Connection(client: other.client, tuple: seen.tuple, servers: [seen.port], service: other.service)
        twin.edges = other.edges
        return twin
    }

    func edge(of one: Connection) -> PortPath {
        one.edges[Int(one.tuple.directedHash(upstream.seed) >> 32) % one.edges.count]
    }

    func returnEdge(of one: Connection) -> PortPath? {
        one.returnEdges.isEmpty
            ? nil : one.returnEdges[Int(one.tuple.directedHash(upstream.seed) >> 32) % one.returnEdges.count]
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
        // The new edge's datapath takes the packet for one of the earlier connection, until a record tells its node otherwise.
        if one.isTCP, cluster.now < one.opened + FlowWorld.second, cluster.hasEntry(one.tuple, at: edge) {
            one.excuse = "moved to its predecessor's entry in its first second"
        }
        say("! rehash: \(one.tuple) from \(old.name)")
        counts["rehashes", default: 0] += 1
        one.client = edge
        connections[index].client = edge
    }
}

extension TrackingWorld.Connection {
    func accepts(
        _ arrivals: [TrackingCluster.Arrival], as tuple: ConnectionTuple, at receiver: PortPath, isError: Bool = false
    ) -> Bool {
        guard arrivals.count == 1, arrivals[0].tuple == tuple else { return false }
        if arrivals[0].port == receiver { return true }
        if receiver == client { return edges.contains(arrivals[0].port) }
        // Fragments and ICMP errors have no ports to choose a route by. TCP keeps its uplink.
        return (isError || !isTCP || mayChangeUplink) && returnEdges.contains(arrivals[0].port)
    }
}

extension PortPath {
    var isUplink: Bool { TrackingNetwork.uplinks[name] != nil }
}
