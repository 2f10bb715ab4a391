// SPDX-License-Identifier: Apache-2.0
import Fields
import HTTP
import Machines
import Store
import Topology

/// A request that creates or replaces one object, after its body was read.
///
/// It keeps only what the answer needs. The rest of the request is freed while it is still in the processor's cache.
final class Put: Sendable {
    private let object: TopologyObject
    private let conditions: [Transaction.Precondition]
    private let status: Int
    private let caller: Caller
    private let hasIfMatch: Bool
    private let replica: Replica

    /// Reads the object, and checks the caller's rights. The replica must have caught up.
    ///
    /// - Parameter status: by default 201 for a new object, otherwise 200.
    init(
        _ key: ObjectKey, _ call: Call, _ conditions: [Transaction.Precondition], status: Int? = nil, _ replica: Replica
    ) throws(APIError) {
        if let name = call.json["name"]?.text, name != key.name {
            throw .invalid(key.name, "the body names \(name)", "leave name out, or use \(key.name)")
        }
        // Not kept during the change: the next ones would have to copy what they touch.
        let topology = replica.withState { $0.topology }
        let old = topology[key]
        object = try call.object(key, from: call.json, replacing: old, topology)
        self.status = status ?? (old == nil ? 201 : 200)
        (self.conditions, self.replica) = (conditions, replica)
        (caller, hasIfMatch) = (call.caller, call.ifMatch != nil)
    }

    /// Submits the change, and waits for the nodes if the call wants that.
    func reply(to call: Call, _ node: any ReplicatedNode) async throws -> Reply {
        let revision = try revision(of: try await replica.submit([.put(object)], preconditions: conditions))
        return try currentObject(try await ObjectEndpoints.wait(call, revision, node))
    }

    /// Submits the change, and replies without a task.
    func reply(by finish: @escaping Completion) throws {
        try replica.submit([.put(object)], preconditions: conditions) { [self] result in
            finish {
                do { return try self.reply(try result.get()) } catch { return .error(APIError(error)) }
            }
        }
    }

    private func reply(_ answer: Answer) throws -> Reply {
        let revision = try revision(of: answer.outcome)
        guard let change = answer.changes.first, let saved = change.object, saved.kind != Bridge.kind else {
            return try currentObject(nil)
        }
        return ObjectEndpoints.reply(
            saved, .init(created: change.created, modified: revision), in: nil, status, nil, caller)
    }

    /// Replies with the object as it is now.
    private func currentObject(_ wait: WaitAnswer?) throws -> Reply {
        let key = object.key
        // Only the reply about a bridge needs other objects. A copy of the state would make the next change copy parts of it.
        if key.kind != Bridge.kind,
            case (let saved?, let version) = replica.withState({ ($0.topology[key], $0.version(of: key)) })
        {
            return ObjectEndpoints.reply(saved, version, in: nil, status, wait, caller)
        }
        return try ObjectEndpoints.reply(key, replica.state, status, wait, caller: caller)
    }

    private func revision(of outcome: Outcome) throws(APIError) -> UInt64 {
        switch outcome {
        case .done(let revision): return revision
        case .failed(let failure, let problems):
            var error = APIError(failure, problems)
            // Only `If-Match` counts as a precondition; an object that already exists is a conflict.
            if failure == .conflict, hasIfMatch { error.status = 412 }
            throw (failure == .invalid ? takenInterface : nil) ?? error
        }
    }

    /// Blames this port for a taken interface. The log blames the later of the two by name, which may be the holder.
    private var takenInterface: APIError? {
        guard caller.tenant == nil, let place = object.as(Port.self)?.binding,
            let holder = replica.state.topology.port(at: place), holder.key != object.key
        else { return nil }
        return .invalid(
            object.key.name, "interface \(place.interface) on host \(place.host) is already bound to \(holder.path)",
            "an interface belongs to one port: selvage unbind \(holder.path) frees it")
    }
}
