// SPDX-License-Identifier: Apache-2.0
import FlowState
import FlowTables

extension StateTable {
    /// Learns on a host that has nobody to tell.
    func learn(_ learned: Learned, now: UInt64) -> LearnOutcome {
        var newEntries = NewLogEntries()
        return learn(learned, now: now, newEntries: &newEntries)
    }
}
