// SPDX-License-Identifier: Apache-2.0
import Datapath
import Fabric
import FlowState
import FlowTables
import Simulation
import Wire

/// Lends SNAT ports to workloads, as blocks (``LentBlock``) or loans (``PortLoan``), so that their connections take the fast
/// path.
extension PacketThread {
    /// When `checksFull` stops sampling a block. It looks up random ports of the block in conntrack until the used ports lead
    /// by `taken` (full), or the unused ports lead by `free` (not full). A block is rarely judged full below 40% use, and
    /// nearly always above 70%.
    private static let decisiveLead = (taken: 8, free: 4)
    private static let maxProbes: UInt64 = 64

    /// Lends a block to the client of the last simulated opening, or replaces its full block with a larger one or a loan. Leaves
    /// the connection to rows if no ports can be lent. Simulates the packet again as needed.
    func provideBlock(
        for request: SourceRequest, _ packet: borrowing UpcallPacket, at port: PortIndex, _ thread: any DatapathThread
    ) {
        guard packet.key.trackingMatch == nil, let zone = epoch.tracking.zones[epoch.fabric.tag(port)] else { return }
        let current = simulator.verdict.tracking?.block
        if let current {
            thread.synchronize()
            // Replace the block only if it is full and this connection has no entry. An earlier packet of the connection may have
            // got one of the block's last ports.
            guard checksFull(current, for: packet.key.tuple, in: zone),
                collector?.tracker.find(packet.key.tuple, in: zone, now: now)?.phase.hasEnded != false
            else { return }
        } else if packet.key.ipProtocol == IPProtocol.udp {
            // A UDP block takes at least 1,024 of the shared SNAT ports, so lend one only to a busy workload. Rows translate
            // the sessions of other workloads.
            _ = budgets.trackedUpcalls[port, default: BusyWatch()].note(now: now)
            guard budgets.trackedUpcalls[port]?.isBusy(now: now) == true else { return }
        }
        var (newEntries, isSimulated) = (NewLogEntries(), false)
        var news: [Tag]?
        if !refusesNewConnections, isCaughtUp, collector?.mayLendPorts == true {
            if let current, current.isFollowedByLoans {
                let loan = state.lendGroup(for: request, now: now, newEntries: &newEntries)
                news = loan.map { [$0.group.tag, $0.borrowerTag] }
            } else {
                let key = packet.key
                let block = state.lendBlock(for: request, replacing: current, now: now, newEntries: &newEntries) {
                    isSimulated = true
                    return simulator.benefits(from: $0, SimulatedPacket(key), at: port)
                }
                news = block?.tags
            }
        }
        if let news {
            // Tell all reachable hosts at once, because replies may come in at any host.
            epoch.replication?.replicate(newEntries, first: reachablePeers, now: now)
            announce(Set(news))
        } else if let current {
            simulator.isBlockFull = state.openBlock(for: request) == current
        }
        if isSimulated || current != nil { simulate(packet, at: port) }
    }

    /// Checks whether a lent block is full, for a SYN that its flow has sent up as a sample. Samples are needed because from
    /// Linux 6.5 on, a TCP commit in a full block doesn't fail, but reuses the port of a closed connection.
    func checkSample(_ packet: borrowing UpcallPacket, at port: PortIndex) {
        simulate(packet, at: port)
        guard let block = simulator.verdict.tracking?.block, let zone = packet.key.trackingPass?.zone else { return }
        _ = checksFull(block, for: packet.key.tuple, in: zone)
    }

    /// Estimates whether most of a block's ports are in use toward the destination of `tuple`. If so, a TCP block becomes
    /// crowded: its flows for new connections are removed, so that each SYN causes an upcall and the node can lend more
    /// ports.
    private func checksFull(_ block: LentBlock, for tuple: ConnectionTuple, in zone: UInt16) -> Bool {
        guard let tracker = collector?.tracker else { return false }
        var (reply, lead) = (tuple.reversed, 0)
        reply.destination = block.address
        for probe in 0..<Self.maxProbes where lead < Self.decisiveLead.taken && -lead < Self.decisiveLead.free {
            reply.destinationPort = block.firstPort + UInt16(tuple.directedHash(now &+ probe) % UInt64(block.size))
            lead += tracker.find(reply, in: zone, now: now) == nil ? -1 : 1
        }
        if block.samplingInterval != nil, state.noteCheck(of: block, isFull: lead > 0, now: now) {
            announce([block.tag])
        }
        return lead > 0
    }

    /// Handles an upcall from an attempt in a lent block: from its commit, or from the lookup that verifies the commit. Returns
    /// false if the caller should handle the packet as usual.
    func handleAttempt(_ packet: borrowing UpcallPacket, at port: PortIndex, _ thread: any DatapathThread) -> Bool {
        guard let pass = packet.key.trackingPass else { return false }
        // Ignore an upcall from the commit. No entry was created, so the verifying lookup misses and sends the packet up again.
        if pass.kind == .commit { return true }
        guard pass.kind == .verify, packet.key.trackingMatch == nil else { return false }
        var opening = packet.owned()
        opening.key.recirculationID = TrackingPass(.sent, zone: pass.zone).id
        decide(kept: opening, at: port, .again(since: now, times: 0), thread)
        return true
    }
}
