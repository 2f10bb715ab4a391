// SPDX-License-Identifier: Apache-2.0
import Datapath
import Synchronization
import Wire

/// The counted part of each flow. Threads that share flows may each have installed the same one.
package final class CountedFlows: Sendable {
    private let counted = Mutex<[FlowID: Amount]>([:])

    package init() {}

    /// Returns what no thread has counted yet.
    ///
    /// - Parameter hasRestarted: whether the counters are lower than when the calling thread last read them.
    func claim(_ total: Amount, of id: FlowID, hasRestarted: Bool) -> Amount {
        counted.withLock { counted in
            var before = counted[id] ?? Amount()
            if total.packets < before.packets || total.bytes < before.bytes {
                // Otherwise another thread has read them later.
                guard hasRestarted else { return Amount() }
                before = Amount()
            }
            counted[id] = total
            return Amount(packets: total.packets - before.packets, bytes: total.bytes - before.bytes)
        }
    }

    func forget(_ id: FlowID) {
        counted.withLock { counted in
            counted[id] = nil
            counted.trim()
        }
    }
}
