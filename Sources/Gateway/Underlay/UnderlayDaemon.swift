// SPDX-License-Identifier: Apache-2.0
import Glibc
import Topology

/// Routing daemon of the host itself. It announces the host's addresses and learns those of other hosts. Its configuration is a file of the
/// host, because a node needs the underlay before it can receive the topology.
///
/// The daemon outlives the node, which finds it again after a restart. So the kernel's datapath can forward without a node, and a restarted
/// node can reach the others.
package final class UnderlayDaemon: Sendable {
    private let daemon: UnderlayProcess
    private let thread: DaemonThread<UnderlayPlan>

    /// Gives the host its addresses, and starts the daemon or reconfigures a running one.
    ///
    /// - Parameters:
    ///   - directory: directory for the daemon's files. It may hold those of an earlier run.
    ///   - say: receives messages for operators.
    /// - Throws: ``SystemError``, or the reason for the daemon not running.
    package init(_ plan: UnderlayPlan, directory: String, say: @escaping @Sendable (String) -> Void) throws {
        daemon = try UnderlayProcess(directory)
        thread = try DaemonThread(plan) { say("warning: underlay: \($0)") }
        let first = try UnderlayRun(plan, daemon)
        thread.publish(first.status)
        try thread.start("sel-underlay") { thread in
            var run = first
            while !thread.isClosed {
                run.step(say: say)
                thread.publish(run.status)
                run.wait(thread.waker)
            }
        }
    }

    /// Stops watching the daemon, which continues to run.
    package func close() { thread.close() }

    /// Queries the daemon.
    package func status() -> DaemonStatus {
        let peers = thread.orders.peers
        return thread.status(of: peers) { try daemon.control.peers(peers) }
    }

    /// Ends a daemon that an earlier run left, and removes the host addresses that were added for it. Does nothing without such a daemon.
    package static func end(directory: String, say: (String) -> Void) {
        guard access(directory, F_OK) == 0, let daemon = try? UnderlayProcess(directory) else { return }
        say("underlay: the daemon of an earlier run ends, because no underlay is configured now")
        daemon.end()
    }
}
