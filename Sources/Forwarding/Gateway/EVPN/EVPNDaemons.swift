// SPDX-License-Identifier: Apache-2.0
import Glibc
import Linux

/// The FRRouting daemons of one part of EVPN: the front, or a leaf.
struct EVPNDaemons {
    private(set) var processes: FRRProcesses
    private(set) var supervisor: DaemonSupervisor
    /// Configuration of the running daemons.
    private(set) var configured: FRRConfiguration?

    /// Keeps the daemons running with a configuration. A change that running daemons can't take restarts them.
    ///
    /// - Parameter start: starts the processes with the text of the configuration.
    /// - Returns: whether they ended unexpectedly.
    mutating func step(_ wanted: FRRConfiguration, start: (inout FRRProcesses, String) throws -> Void) throws -> Bool {
        if processes.ended() != nil {
            supervisor.ended(now: monotonicNanoseconds())
            return true
        }
        if processes.isRunning {
            if let changes = configured.flatMap(wanted.changes) { try processes.change(changes) } else { stop() }
        }
        configured = wanted
        guard !processes.isRunning, supervisor.mayStart(now: monotonicNanoseconds()) else { return false }
        do { try start(&processes, wanted.text) } catch {
            supervisor.failedToStart("\(error)", now: monotonicNanoseconds())
            throw error
        }
        supervisor.started(now: monotonicNanoseconds())
        return false
    }

    /// Ends the daemons gracefully, and removes their files.
    mutating func stop() {
        processes.stop(SIGTERM)
        processes.removeFiles()
        supervisor.stopped(now: monotonicNanoseconds())
    }
}
