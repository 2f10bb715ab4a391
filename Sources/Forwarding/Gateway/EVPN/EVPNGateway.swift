// SPDX-License-Identifier: Apache-2.0
import Linux
import Log
import Topology
import Wire

/// EVPN speaker of a host, run by FRRouting (RFC 7432, 8365, 9136). It exchanges MAC addresses and routes with other EVPN speakers, for
/// bridged and routed networks. Its daemons end with this object, and with the process.
package final class EVPNGateway: Sendable {
    private struct Orders: Equatable {
        var plan: EVPNPlan
        /// Interfaces of networks whose stations are now reached through another host.
        var movedNetworks: Set<String> = []
    }
    private let thread: DaemonThread<Orders>
    private let files: String

    /// Starts the daemons.
    ///
    /// - Parameters:
    ///   - directory: directory for their files.
    package init(_ plan: EVPNPlan, directory: String) throws {
        try makeDirectory(directory)
        files = "\(directory)/evpn"
        thread = try DaemonThread(Orders(plan: plan)) { Log.gateway.warning("EVPN: \($0)") }
        try thread.start("sel-evpn") { [files] thread in
            var run = EVPNRun(files: files)
            while !thread.isClosed {
                let orders = thread.orders
                thread.order { $0.movedNetworks.subtract(orders.movedNetworks) }
                run.forgetStations(at: orders.movedNetworks)
                run.step(orders.plan)
                thread.publish(run.status)
                // Poll, because no event reports the end of a daemon.
                thread.waker.wait(until: monotonicNanoseconds() + 100_000_000)
            }
            run.end()
        }
    }

    /// Replaces the plan.
    package func set(_ plan: EVPNPlan) { thread.order { $0.plan = plan } }

    /// Withdraws the stations of a network, because another host carries its traffic now. Stations are announced again once seen here.
    ///
    /// - Parameter interface: the network's interface on the host.
    package func forgetStations(at interface: String) { thread.order { $0.movedNetworks.insert(interface) } }

    /// Ends the daemons and waits for that.
    package func close() { thread.close() }

    /// Queries the front daemon. Blocks until it answers, or until the timeout of ``FRRTerminal``.
    package func status() -> DaemonStatus {
        let peers = thread.orders.plan.peers.map { BGPPeer(IPAddress($0.address), system: $0.system) }
        return thread.status(of: peers) {
            FRRAnswers.peers(try EVPNRun.terminal(files).say("show bgp neighbors json"), peers)
        }
    }
}
