// SPDX-License-Identifier: Apache-2.0
import Linux
import Log
import Topology
import Wire

/// Routing daemon of one uplink on this host. A thread configures it, starts it, and restarts it after failures. It ends with this object
/// and with the process, because a host without a node must not attract traffic.
package final class UplinkDaemon: Sendable {
    /// Receives destinations whose route changed.
    package typealias Report = @Sendable ([(prefix: Prefix, route: UplinkRoute)]) -> Void

    /// Returns the routes by this uplink that all hosts currently use.
    package typealias Known = @Sendable () -> [Prefix: UplinkRoute]

    private let thread: DaemonThread<UplinkRun.Orders>
    private let files: String

    /// Starts the daemon.
    ///
    /// - Parameters:
    ///   - directory: directory for its files.
    ///   - relaysShutdown: whether neighbors are notified if this process is killed (``GracefulShutdownRelay``).
    ///   - known: routes of an earlier daemon. They are reported as stale, and later withdrawn unless learned again.
    ///   - report: called on the daemon's thread.
    package init(
        _ plan: UplinkPlan, directory: String, relaysShutdown: Bool = false, known: @escaping Known = { [:] },
        report: @escaping Report
    ) throws {
        try makeDirectory(directory)
        files = "\(try realPath(directory))/\(plan.path.daemonInterface)"
        thread = try DaemonThread(UplinkRun.Orders(plan: plan)) {
            Log.gateway.warning(
                "uplink: \($0)", metadata: ["tenant": "\(plan.path.device.tenant)", "port": "\(plan.path)"])
        }
        try thread.start("sel-uplink") { [files] thread in
            var run = UplinkRun(
                plan, files: files, relaysShutdown: relaysShutdown, known: known, report: report)
            run.serve(thread)
        }
    }

    package var plan: UplinkPlan { thread.orders.plan }

    /// Replaces the plan. MAC, addresses, interface and kind of daemon must stay the same.
    package func set(_ plan: UplinkPlan) { thread.order { $0.plan = plan } }

    /// Sets the prefixes to announce.
    package func announce(_ prefixes: Set<Prefix>) { thread.order { $0.announced = prefixes } }

    /// Reports all routes again, because another host has marked them as stale.
    package func renewRoutes() { thread.order { $0.renewals += 1 } }

    /// Copies carrier and MTU of the uplink's interface to the daemon's interface. `mtu` is `nil` if the uplink's interface is missing.
    package func setLink(hasCarrier: Bool, mtu: UInt32?) {
        thread.order { ($0.hasCarrier, $0.mtu) = (hasCarrier, mtu ?? $0.mtu) }
    }

    /// Whether the uplink's interface has a carrier.
    package var hasCarrier: Bool { thread.orders.hasCarrier }

    /// Ends the daemon and waits for that.
    package func close() { thread.close() }

    /// Queries the daemon.
    package func status() -> DaemonStatus {
        let orders = thread.orders
        var status = thread.status(of: orders.plan.uplink.peers) { try orders.plan.peers(files: files) }
        status.announced = orders.announced.sorted()
        return status
    }
}
