// SPDX-License-Identifier: Apache-2.0
import Datapath
import Fabric
import FlowState
import FlowTables
import Gossip
import Simulation
import Wire

/// Replication of what packets teach, and confirmation of entries that expire soon.
extension PacketThread {
    /// Replicates what was learned here. New state goes out before the packet does, to the hosts where its answer may arrive.
    func replicate(_ newEntries: NewLogEntries, news: Set<Tag>) {
        guard !newEntries.isEmpty, let replication = epoch.replication else { return }
        replication.replicate(newEntries, first: news.isEmpty ? [] : interested(news, replication), now: now)
    }

    /// Nodes where the next packet of the connection may arrive. They are the packet's destinations, the hosts of stand-ins for its ingress
    /// and egress ports, and hosts that queried the connection shortly before.
    private func interested(_ news: Set<Tag>, _ replication: FlowReplication) -> [PeerID] {
        var peers = replication.recentRequesters(of: news, now: now)
        func add(_ host: HostIndex) {
            guard let peer = epoch.peer(of: host), !peers.contains(peer) else { return }
            peers.append(peer)
        }
        let fabric = epoch.fabric
        func addPeers(of port: PortIndex) {
            for peer in fabric.failoverPeers(of: port) where fabric.ports[Int(peer.value)].attachment == .remote {
                add(HostIndex(fabric.ports[Int(peer.value)].host))
            }
        }
        for output in simulator.verdict.outputs {
            switch output.destination {
            case .remote(let host, let key):
                add(host)
                guard fabric.hasStandIns, let port = fabric.port(ofKey: key) else { continue }
                fabric.standIns(of: port).forEach(add)
            case .local(let port): if fabric.hasStandIns { fabric.standIns(of: port).forEach(add) }
            }
        }
        if fabric.hasStandIns, let port = simulator.ingress { fabric.standIns(of: port).forEach(add) }
        // The client may use the same source port through another gateway before the first reply, or move there.
        if simulator.verdict.translations.first?.keepsSource == true, let port = simulator.ingress {
            addPeers(of: port)
        }
        // Another uplink may still have a flow for the replies of an earlier connection with the same ports, and would never ask.
        if simulator.verdict.readsRows, let exit = simulator.receiver, fabric.ports[Int(exit.value)].isRouter {
            addPeers(of: exit)
        }
        return peers
    }

    /// Confirms entries that expire soon. A station is still there if packets come from it. A neighbor is queried if flows or fragments use it.
    func confirm(_ expiring: [Learned], _ thread: any DatapathThread) {
        var newEntries = NewLogEntries()
        for learned in expiring {
            switch learned {
            case .mac(let mac, _, _, _):
                var isThere = false
                flows.visit(with: [learned.tag]) { [epoch] record in
                    if !record.isStanding, record.sample.etherSource == mac,
                        case .exterior = epoch.ingress(record.sample.inPort)
                    {
                        isThere = true
                    }
                    return !isThere
                }
                if isThere { _ = state.learn(learned, now: now, newEntries: &newEntries) }
            case .connection, .translation, .fragment, .lease, .member, .balance, .block, .loan: break
            case .neighbor(let address, _, let port):
                var isUsed = tagsOfFragments.remove(learned.tag) != nil
                flows.visit(with: [learned.tag]) { _ in
                    isUsed = true
                    return false
                }
                if isUsed { ask(.init(address: address, port: port), thread) }
            }
        }
        if !newEntries.isEmpty { epoch.replication?.replicate(newEntries, first: [], now: now) }
    }

    /// Notes whether the flow of the last simulation drops packets because their connection is unknown.
    func noteMissed(of id: FlowID) {
        if missesState { flowsMissingState.add(id, now: now) } else { flowsMissingState.remove(id) }
    }

    /// Removes flows that have dropped packets of unknown connections for long enough. The next packet queries the hosts again.
    func removeFlowsMissingState(_ thread: any DatapathThread) {
        var left = AgentLimits.removedAtOnce
        while left > 0, let id = flowsMissingState.takeDue(now: now) {
            guard flows.find(id) != nil else { continue }
            remove(id, thread)
            left -= 1
        }
    }

    /// Whether the last simulated packet was dropped for lack of a connection that another host may know.
    var missesState: Bool {
        !simulator.verdict.missed.isEmpty && simulator.verdict.outputs.isEmpty && epoch.replication != nil
            && epoch.hasPeers
    }
}
