// SPDX-License-Identifier: Apache-2.0
import Datapath
import DequeModule
import FlowTables
import Wire

/// Flows that drop packets because no host knew their connection. The host that knows it may have been unreachable, so they
/// last only ``AgentLimits/unknownStateNanoseconds``. Pure: callers pass the time.
struct MissingStateFlows {
    private var decided: [FlowID: UInt64] = [:]
    /// The same in order of time, with outdated elements for flows that were decided again since.
    private var queue: Deque<(id: FlowID, decided: UInt64)> = []

    mutating func add(_ id: FlowID, now: UInt64) {
        decided[id] = now
        queue.append((id, now))
    }

    mutating func remove(_ id: FlowID) { if !decided.isEmpty { decided[id] = nil } }

    mutating func takeDue(now: UInt64) -> FlowID? {
        while let first = queue.first, now >= first.decided &+ AgentLimits.unknownStateNanoseconds {
            queue.removeFirst()
            guard decided[first.id] == first.decided else { continue }
            decided[first.id] = nil
            return first.id
        }
        return nil
    }

    mutating func trim() { decided.trim() }
}
