// SPDX-License-Identifier: Apache-2.0
import Glibc
import Linux
import Log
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
    /// - Throws: ``SystemError``, or the reason for the daemon not running.
    package init(_ plan: UnderlayPlan, directory: String) throws {
        daemon = try UnderlayProcess(directory)
        thread = try DaemonThread(plan) { Log.gateway.warning("underlay: \($0)") }
        let first = try UnderlayRun(plan, daemon)
        thread.publish(first.status)
        try thread.start("sel-underlay") { thread in
            var run = first
            while !thread.isClosed {
                run.step()
                thread.publish(run.status)
                run.wait(thread.waker)
            }
        }
    }

    /// Chooses the directory for the daemon's files. A running daemon keeps its directory.
    ///
    /// - Parameter spare: on a file system in memory. It is used until the next boot if `usual` takes no writes.
    package static func directory(_ usual: String, spare: String) -> String {
        if access(spare, F_OK) == 0 { return spare }
        if access(usual, F_OK) == 0, (try? UnderlayProcess(usual))?.runs == true { return usual }
        let probe = usual + ".probe"
        defer { unlink(probe) }
        return (try? Files.write(String(repeating: " ", count: probeBytes), to: probe)) == nil ? spare : usual
    }

    /// Room for the files of a start.
    private static let probeBytes = 64 << 10

    /// Stops watching the daemon, which continues to run.
    package func close() { thread.close() }

    /// Queries the daemon.
    package func status() -> DaemonStatus {
        let peers = thread.orders.peers
        return thread.status(of: peers) { try daemon.control.peers(peers) }
    }

    /// Ends a daemon that an earlier run left, and removes the host addresses that were added for it. Does nothing without such a daemon.
    package static func end(directory: String) {
        guard access(directory, F_OK) == 0, let daemon = try? UnderlayProcess(directory) else { return }
        Log.gateway.info("underlay: stopping the previous run's daemon, because no underlay is configured now")
        daemon.end()
    }
}
