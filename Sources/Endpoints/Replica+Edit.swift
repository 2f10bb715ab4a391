// SPDX-License-Identifier: Apache-2.0
import Machines
import Store
import Topology

extension Replica {
    /// Plans a change from the newest topology, and submits it. Plans again if a concurrent change was in the way.
    ///
    /// - Parameter readsFirst: whether to catch up with the leader first. Without it, a plan that changes nothing may be stale.
    package func edit<Result>(readsFirst: Bool = true, _ plan: (inout TopologyEdit) throws -> Result) async throws
        -> Result
    {
        if readsFirst { try await barrier() }
        var refused: (operations: [Transaction.Operation], error: APIError)?
        for attempt in 0..<64 {
            let state = state
            var edit = TopologyEdit(state.topology)
            let result = try plan(&edit)
            let keys = edit.changed
            if keys.isEmpty { return result }
            let operations = keys.map { key in
                edit.topology[key].map(Transaction.Operation.put) ?? .delete(key, cascade: false)
            }
            if let refused, refused.operations == operations { throw refused.error }
            let conditions = keys.map { Transaction.Precondition.revision($0, state.version(of: $0)?.modified ?? 0) }
            switch try await submit(operations, preconditions: conditions) {
            case .done: return result
            case .failed(.conflict, _): try await Task.sleep(for: .milliseconds(Int.random(in: 0...4 * attempt)))
            case .failed(let failure, let problems):
                // Another port may have taken the address meanwhile.
                guard failure == .invalid, attempt < 16, self.state.topology.revision != state.topology.revision else {
                    throw APIError(failure, problems)
                }
                refused = (operations, APIError(failure, problems))
            }
        }
        throw refused?.error ?? APIError(StoreRefusal.busy)
    }
}
