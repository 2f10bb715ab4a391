// SPDX-License-Identifier: Apache-2.0
import Reachability
import Store
import Topology

extension Draft {
    /// The topology after the change, and the problems for which the log will refuse it. `nil`: a name is taken.
    private func simulate() -> (after: Topology, problems: [Problem])? {
        var after = topology
        var keys = Set(changed.keys)
        for operation in operations {
            switch operation {
            case .put(let object):
                if after.rival(of: object.key) != nil { return nil }
                after[object.key] = object
            case .delete(let key, let cascades):
                for gone in (cascades ? after.cascade(of: key) : []) + [key] {
                    after[gone] = nil
                    keys.insert(gone)
                }
            default: break
            }
        }
        if isValidated { return (after, []) }
        let changes = keys.map { ObjectChange(key: $0, before: topology[$0], after: after[$0]) }
        return (
            after, Array(after.problems(after: TopologyDifference(changes), isUndo: isUndo).prefix(Problem.maxReported))
        )
    }

    /// The tenants with expectations of which more changes than machines.
    package var expectingTenants: Set<String> {
        Set(changed.keys.compactMap(\.tenant)).filter { tenant in
            let key = Expectations(of: tenant).key
            return (changed[key] ?? topology[key]) != nil
                && changed.contains {
                    guard $0.key.tenant == tenant else { return false }
                    let change = ObjectChange(key: $0.key, before: topology[$0.key], after: $0.value)
                    return !change.isOfMachine && change.affectsPackets
                }
        }
    }

    /// Makes the change conflict with other changes of the tenants that it is reviewed for. Two changes that are harmless alone
    /// may break an expectation together.
    mutating func pinExpectingTenants() { pin(tenants: expectingTenants) }

    /// Makes the change conflict with any concurrent change of some tenants.
    package mutating func pin(tenants: Set<String>) {
        bounds += tenants.sorted().map { .tenant($0, fingerprint: state.tenants[$0].fingerprint) }
    }

    mutating func signExpectations(by caller: Caller) {
        // An undo restores the author, unless that would let a tenant bind operators.
        if isUndo || isRename, caller.tenant == nil || caller.name == Topology.cluster { return }
        for (key, object) in changed where key.kind == Expectations.kind {
            guard var own = object?.as(Expectations.self), own.isByTenant != (caller.tenant != nil) else { continue }
            own.isByTenant.toggle()
            put(TopologyObject(own))
        }
    }

    /// Tests the expectations of the tenants that the change touches. One that was broken before stops nothing.
    func reviewed(for call: Call, on node: any ReplicatedNode) throws(APIError) -> Draft {
        guard let (after, problems) = simulate() else { return self }
        guard problems.isEmpty else {
            guard isDryRun else { return self }
            throw APIError(
                .invalid, call.caller.tenant.map { topology.problems(problems, of: changed, asSeenBy: $0) } ?? problems)
        }
        var draft = self
        draft.outcome = after
        var binding: [Breach] = []
        for tenant in expectingTenants.sorted() {
            var found = node.forAnalysis(after).breaches(of: tenant)
            if !found.isEmpty, case let known = node.forAnalysis(topology).breaches(of: tenant) {
                let (was, now) = (
                    topology.expectations(of: tenant)?.claims ?? [], after.expectations(of: tenant)?.claims ?? []
                )
                found.removeAll { new in
                    let text = isRename ? zip(was, now).first { $1 == new.expectation }?.0 : new.expectation
                    return known.contains { $0.expectation == text && $0.isCertain == new.isCertain }
                }
            }
            draft.breaches += found
            if call.caller.tenant != nil || after.expectations(of: tenant)?.isByTenant == false {
                binding += found.filter { $0.isCertain || $0.needsOtherTenants }
            }
        }
        guard !binding.isEmpty, try isEnforced(for: call), try !call.flag(Endpoint.Parameter.force.name) else {
            return draft
        }
        throw APIError(
            409, "expectation", "An expectation would break", binding.prefix(20).map(\.text).joined(separator: "; "),
            problems: binding.prefix(20).map {
                Problem(
                    $0.subject, "would break: \($0.evidence)",
                    remedy: "change the network or the expectation"
                        + (call.query["lab"] == nil ? ", or pass --force (force=true)" : ""))
            })
    }
}
