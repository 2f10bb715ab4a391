// SPDX-License-Identifier: Apache-2.0
import Datapath
import Fabric
import FlowState
import FlowTables
import Simulation
import Wire

extension PacketThread {
    /// Lends SNAT ports to the client of the last simulated SYN if its virtual port is busy, and then simulates the packet again.
    func lendPorts(for request: SourceRequest, _ packet: borrowing UpcallPacket, at port: PortIndex) {
        _ = budgets.trackedUpcalls[port, default: BusyWatch()].note(now: now)
        guard budgets.trackedUpcalls[port]?.isBusy(now: now) == true, !refusesNewConnections, isCaughtUp,
            let loan = state.proposeLoan(for: request)
        else { return }
        var newEntries = NewLogEntries()
        let learned = Learned.loan(loan)
        if simulator.benefits(from: loan, SimulatedPacket(packet.key), at: port),
            state.learn(learned, now: now, newEntries: &newEntries) == .news
        {
            // Send the loan to all reachable hosts at once, because replies may come in at any host.
            epoch.replication?.replicate(newEntries, first: reachablePeers, now: now)
            announce(Set(learned.tags))
        }
        simulate(packet, at: port)
    }
}
