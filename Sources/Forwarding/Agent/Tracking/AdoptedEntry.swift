// SPDX-License-Identifier: Apache-2.0
import Datapath
import FlowState
import FlowTables
import Wire

/// A conntrack entry as its rows last saw it.
///
/// Rows can be closed while their entry is open. Either the closing packets bypassed the entry, or they belonged to an earlier
/// connection on the same ports: slow-path flows report TCP flags late. This record has the evidence to tell the two apart.
struct AdoptedEntry {
    var entry: DatapathConnection
    var at: UInt64
    /// The entry was loaded from rows, perhaps after the FIN, or has rejected a request as outside the TCP window.
    var mayMissFIN = false
    /// Time of the last SYN that matched the entry and caused an upcall.
    var lastSYN: UInt64?

    /// Whether a closed row belongs to an earlier connection than the entry.
    ///
    /// - Parameter seesAllRequests: false if the client may also send through another host.
    func isLater(than row: ConnectionLife, seesAllRequests: Bool) -> Bool {
        guard entry.phase == .open else { return false }
        // The client reconnected after the close. Only a reply to the SYN refreshes an open entry.
        if let lastSYN, row.used <= lastSYN + StateTable.imprecision, lastSYN <= entry.used + StateTable.imprecision {
            return true
        }
        return seesAllRequests && !mayMissFIN && UInt16(row.flags.forward) & TCPFlags.fin != 0
    }
}
