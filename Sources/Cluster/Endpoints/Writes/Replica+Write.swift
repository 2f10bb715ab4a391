// SPDX-License-Identifier: Apache-2.0
import Consensus
import Machines
import Store
import Topology

/// The end of a change.
package enum WriteOutcome<Result> {
    /// The change took effect, and this node has applied it. The revision is the topology's afterwards.
    case done(Result, revision: UInt64)
    /// Nothing was changed, and nothing will be.
    case refused(WriteRefusal)
    /// The change may have taken effect, or may still do so.
    case unknown

    /// For callers that pass all three ends on to a client: refusals and the unknown outcome become different errors.
    @discardableResult
    package func get() throws -> (result: Result, revision: UInt64) {
        switch self {
        case .done(let result, let revision): return (result, revision)
        case .refused(let refusal): throw refusal.error
        case .unknown: throw StoreRefusal.unknownOutcome
        }
    }
}

/// The reason why nothing was changed.
package enum WriteRefusal {
    /// The plan or one of its checks threw.
    case planned(any Error)
    /// The log rejected the change.
    case rejected(Outcome.Failure, [Problem])
    /// The change didn't reach the log.
    case unavailable(StoreRefusal)

    package var error: any Error {
        switch self {
        case .planned(let error): error
        case .rejected(let failure, let problems): APIError(failure, problems)
        case .unavailable(let refusal): refusal
        }
    }
}

/// The age of the state that a change may be planned from. Pins make any age safe for a change that is submitted; a
/// refusal, or a plan without operations, is only as recent as its state.
package enum Freshness {
    /// Whatever this node has.
    case local
    /// See ``Replica/catchUp()``.
    case caughtUp
    /// See ``Replica/barrier(timeout:)``.
    case confirmed
}

/// The parts of a change that only the hosts themselves can check.
package struct HostDemands: Sendable {
    package var bindings: [(port: String, place: HostInterface)]
    /// By host.
    package var encryption: [String: TunnelDemand]
    /// By the name of the Linux bridge.
    var hostBridges: [String: DevicePath]

    fileprivate var isEmpty: Bool { bindings.isEmpty && encryption.isEmpty && hostBridges.isEmpty }
}

extension Replica {
    /// Plans of one change at most. The pauses between them add up to some four seconds.
    private static let attempts = 64

    /// The routine of all changes: reads the state, lets `plan` check and draft, pins what it read, and submits that.
    /// Plans again if a concurrent change was in the way.
    ///
    /// - Parameters:
    ///   - author: see ``Caller/author``; `nil` for the node itself.
    ///   - vet: a check that needs other nodes.
    ///   - plan: runs once for each attempt, so it must have no effects but on the draft.
    ///   - review: a long check of the last plan.
    package func write<Result>(
        by author: String? = nil, from freshness: Freshness = .caughtUp,
        vet: (HostDemands) async -> [Problem] = { _ in [] },
        _ plan: (inout Draft) throws -> Result, review: () async throws -> Void = {}
    ) async -> WriteOutcome<Result> {
        do {
            switch freshness {
            case .local: break
            case .caughtUp: try await catchUp()
            case .confirmed: try await barrier()
            }
            var rejected: (operations: [Transaction.Operation], refusal: WriteRefusal)?
            for attempt in 0..<Replica.attempts {
                let change = try PlannedChange(from: stateWithLeases, on: id, plan)
                if let problem = change.workerProblem { return .refused(.rejected(.refused, [problem])) }
                if let rejected, rejected.operations == change.operations { return .refused(rejected.refusal) }
                try await review()
                if !change.demands.isEmpty, case let problems = await vet(change.demands), !problems.isEmpty {
                    return .refused(.rejected(.invalid, problems))
                }
                guard change.isSubmitted else { return .done(change.result, revision: change.revision) }
                switch try await submit(change.operations, preconditions: change.preconditions, caller: author) {
                case .done(let revision): return .done(change.result, revision: revision)
                case .failed(.sessionExpired, _): return .unknown
                case .failed(.conflict, _):
                    // This node has applied the failed entry, so its state is recent enough to tell whose condition it was.
                    if let problems = withState({ $0.unmet(change.conditions) }) {
                        return .refused(.rejected(.conflict, problems))
                    }
                    try await Task.sleep(for: .milliseconds(Int.random(in: 0...4 * attempt)))
                case .failed(let failure, let problems):
                    // The plan may have relied on more than its pins, as when it chose a free address.
                    let refusal = WriteRefusal.rejected(failure, problems)
                    if withState({ $0.topology.revision }) == change.revision { return .refused(refusal) }
                    rejected = (change.operations, refusal)
                }
            }
            return .refused(rejected?.refusal ?? .unavailable(.busy))
        } catch StoreRefusal.unknownOutcome {
            return .unknown
        } catch let refusal as StoreRefusal {
            return .refused(.unavailable(refusal))
        } catch { return .refused(.planned(error)) }
    }

    /// Writes operations on the cluster's own records, which the log checks by itself.
    package func write(_ operations: [Transaction.Operation], by author: String? = nil) async -> WriteOutcome<Void> {
        await write(by: author, from: .local) { draft in
            for operation in operations { draft.add(operation) }
        }
    }
}

/// A finished draft without its state. If that were kept while the change waits, each entry that is applied meanwhile
/// would have to copy what it touches.
private struct PlannedChange<Result> {
    let result: Result
    let operations: [Transaction.Operation]
    let conditions: [Transaction.Precondition]
    let preconditions: [Transaction.Precondition]
    let demands: HostDemands
    /// The revision of the topology that it was planned from.
    let revision: UInt64
    let isSubmitted: Bool
    /// Why the leader would refuse the change from this node. Its refusal names no reason.
    let workerProblem: Problem?

    init(from state: ClusterState, on node: NodeID, _ plan: (inout Draft) throws -> Result) throws {
        var draft = Draft(state)
        result = try plan(&draft)
        draft.separateIdentities()
        operations = draft.operations
        conditions = draft.conditions
        preconditions = draft.preconditions
        demands = HostDemands(
            bindings: draft.newBindings, encryption: draft.newEncryption, hostBridges: draft.newHostBridges)
        revision = state.topology.revision
        isSubmitted = !draft.isDryRun && !(operations.isEmpty && conditions.isEmpty)
        // Only the leader knows which other nodes are down.
        workerProblem =
            isSubmitted && state.isWorker(node)
            ? state.problem(of: operations, byWorker: node, isRunning: { _ in false }) : nil
    }
}

extension Draft {
    /// The interfaces that the change binds ports to, or lets them wait at.
    fileprivate var newBindings: [(port: String, place: HostInterface)] {
        var found: [(port: String, place: HostInterface)] = []
        for case (_, let object?) in changed {
            guard let port = object.as(Port.self), let binding = port.binding else { continue }
            let old = topology.ports[port.path]
            for case let place? in [binding, port.next] where place != old?.binding && place != old?.next {
                found.append((port.path.description, place))
            }
        }
        return found.sorted { $0.port < $1.port }
    }

    fileprivate var newHostBridges: [String: DevicePath] {
        var found: [String: DevicePath] = [:]
        for (key, object) in changed where key.kind == Bridge.kind {
            if let name = object?.as(Bridge.self)?.hostBridge, name != topology.bridges[key.path]?.hostBridge {
                found[name] = key.path
            }
        }
        return found
    }

    /// Lets a planner edit a copy of the topology, and takes over the objects that differ. Only these are pinned.
    package mutating func edit<Result>(_ plan: (inout TopologyEdit) throws -> Result) rethrows -> Result {
        var edit = TopologyEdit(topology)
        let result = try plan(&edit)
        add(edit)
        return result
    }

    package mutating func add(_ edit: TopologyEdit) {
        let keys = edit.changed
        // Deletions first: a bridge may take the name of a router.
        for key in keys where edit.topology[key] == nil { delete(key) }
        for case let object? in keys.map({ edit.topology[$0] }) {
            put(object)
            // Its settings follow from the bridge's declarations.
            if object.as(Port.self)?.takesDeclarations == true { _ = old(ObjectKey(Bridge.kind, object.key.path)) }
        }
    }
}
