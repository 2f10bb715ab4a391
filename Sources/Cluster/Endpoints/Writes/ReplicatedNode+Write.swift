// SPDX-License-Identifier: Apache-2.0
import Answers
import Machines
import Store
import Topology

/// The changes of clients.
extension ReplicatedNode {
    /// Writes objects that a client has sent, if the client may. The checks look at the change as a whole, so they are the
    /// same for single objects, transactions and manifests.
    ///
    /// - Parameter reviewed: sees the draft of a dry run, or one that was tested against expectations.
    package func write<Result>(
        for call: Call, from freshness: Freshness = .caughtUp, _ plan: (inout Draft) throws -> Result,
        reviewed: (Draft) -> Void = { _ in }
    ) async throws -> (result: Result, revision: UInt64) {
        var changed: [ObjectKey: TopologyObject?] = [:]
        var unreviewed: Draft?
        let outcome = await replica.write(by: call.caller.author, from: freshness, vet: problems) { draft in
            try call.confirmCaller()
            let result = try plan(&draft)
            try draft.followDeclarations()
            try draft.check(for: call)
            if try draft.isEnforced(for: call) && call.honorsProtection { try draft.refuseDisconnecting() }
            draft.signExpectations(by: call.caller)
            if draft.isDryRun || !draft.expectingTenants.isEmpty && call.caller.name != Topology.cluster {
                draft.pinExpectingTenants()
                unreviewed = draft
            }
            changed = draft.changed
            return result
        } review: {
            guard let draft = unreviewed.take() else { return }
            reviewed(try await search(for: call.caller) { try draft.reviewed(for: call, on: self) })
        }
        if case .refused(.rejected(.invalid, let problems)) = outcome, let tenant = call.caller.tenant {
            throw APIError(.invalid, replica.state.topology.problems(problems, of: changed, asSeenBy: tenant))
        }
        return try outcome.get()
    }

    /// Writes what a planner derives from a request. The planner checks the caller's rights.
    ///
    /// - Parameter call: `nil` for a request that the node has made up.
    @discardableResult
    package func edit<Result>(for call: Call?, _ plan: (inout TopologyEdit) throws -> Result) async throws -> Result {
        try await replica.write(by: call?.caller.author, from: .confirmed, vet: problems) { draft in
            try call?.confirmCaller()
            return try draft.edit(plan)
        }
        .get().result
    }

    package func problems(of demands: HostDemands) async -> [Problem] {
        await bindingProblems(demands.bindings) + encryptionProblems(demands.encryption)
            + (demands.hostBridges.isEmpty ? [] : hostBridgeProblems(demands.hostBridges))
    }

    /// The state to answer a read from.
    package func state(for call: Call) async throws -> ClusterState {
        if try !call.flag("stale") { try await replica.barrier() }
        try call.confirmCaller()
        return replica.state
    }

    /// Waits for the nodes, if the call wants that.
    ///
    /// - Parameter isOfZones: whether the change is complete only after all steps of encryption.
    package func wait(for revision: UInt64, ifWantedBy call: Call, isOfZones: Bool = false) async throws -> WaitAnswer?
    {
        guard try call.flag("wait") else { return nil }
        let seconds = try call.number("waitSeconds", 1...300) ?? 10
        let switching =
            isOfZones ? replica.withState { $0.topology.zones.filter { $0.value.afterNextStep != nil } } : [:]
        if switching.isEmpty { return await wait(for: revision, seconds: Double(seconds)) }
        let deadline = ContinuousClock.now + .seconds(seconds)
        var reasons = await waitForEncryption(until: deadline)
        var answer = await wait(for: replica.state.topology.revision, seconds: max(1, (deadline - .now) / .seconds(1)))
        answer.revision = revision
        for host in answer.unreachable where reasons[host] == nil {
            let zones = replica.withState { $0.topology.hosts[host]?.tunnelAddresses } ?? [:]
            guard zones.keys.contains(where: switching.keys.contains) else { continue }
            reasons[host] = "its node may have missed the last step: start it, or fix its network"
        }
        if reasons.isEmpty { return answer }
        answer.reasons = reasons
        answer.applied.removeAll { reasons[$0] != nil }
        answer.lagging = Set(answer.lagging).union(reasons.keys).sorted()
        return answer
    }
}

extension Draft {
    /// Whether protections and expectations refuse the change. A dry run only reports them, unless it asks otherwise.
    func isEnforced(for call: Call) throws(APIError) -> Bool {
        if !isDryRun { return true }
        return try call.flag(Endpoint.Parameter.enforce.name)
    }
}

extension Call {
    /// A lab replaces its whole topology, and a rollback only restores the former state.
    package var honorsProtection: Bool {
        query[Endpoint.Parameter.allowDisconnect.name] != "true" && query["lab"] != "true"
            && caller.name != Topology.cluster
    }

    /// Checks the credential again. A node that lags admits a key that was deleted on another; once caught up, it knows.
    package func confirmCaller() throws(APIError) {
        guard isStillKnown() else { throw .credentialEnded }
    }
}

extension Topology {
    /// The problems of a rejected change, without those that a tenant couldn't find in its own view.
    func problems(
        _ all: [Problem], of changed: [ObjectKey: TopologyObject?], asSeenBy tenant: String
    ) -> [Problem] {
        let before = view(of: tenant)
        var after = before
        for (key, object) in changed { after[key] = object }
        var own = after.problems(after: TopologyDifference(from: before, to: after))
        // The log reports this before all else, and names only the object itself.
        let rivals = changed.keys.filter { after.rival(of: $0) != nil }.map(\.name)
        own += all.filter { rivals.contains($0.object) }
        let visible = all.filter(own.contains)
        if !visible.isEmpty { return visible }
        return [
            Problem(
                "another tenant", "uses something that this changes, or has one of its addresses",
                remedy: "ask an operator, who sees the details")
        ]
    }
}
