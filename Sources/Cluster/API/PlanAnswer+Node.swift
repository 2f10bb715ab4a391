// SPDX-License-Identifier: Apache-2.0
import Answers
import Endpoints
import Reachability
import Store
import Topology

extension PlanAnswer {
    /// Makes a change, or tries it if the call is a dry run.
    init(for call: Call, on node: any ReplicatedNode, _ plan: (inout Draft) throws -> (items: [Item], note: String?))
        async throws
    {
        let isDryRun = try call.flag("dryRun") || call.flag("dry-run")
        var breaches: [Breach] = []
        var tried: (keys: [ObjectKey], before: Topology, after: Topology)?
        var expecting: (tenants: [String], after: Topology)?
        let written = try await node.write(for: call, from: .confirmed) { draft in
            draft.isDryRun = isDryRun
            return try plan(&draft)
        } reviewed: { draft in
            breaches = draft.breaches
            expecting = draft.outcome.map { (draft.expectingTenants.sorted(), $0) }
            if isDryRun, call.query["lab"] != "true" {
                tried = draft.outcome.map { (Array(draft.changed.keys), draft.topology, $0) }
            }
        }
        self.init(
            items: written.result.items, revision: written.revision, applied: !isDryRun, note: written.result.note,
            breaches: breaches.isEmpty ? nil : breaches)
        if let (tenants, after) = expecting, !tenants.isEmpty {
            // The change may be in force already, so a busy node only leaves the warnings out.
            let warnings =
                (try? await node.search(for: call.caller) { tenants.flatMap(node.forAnalysis(after).futureBreaches) })
                ?? []
            if !warnings.isEmpty { note = ([note].compactMap(\.self) + warnings.prefix(10)).joined(separator: "\n") }
        }
        if let tried, !items.isEmpty {
            impact = try await node.search(for: call.caller) {
                Impact(
                    of: tried.keys, from: node.forAnalysis(tried.before), to: node.forAnalysis(tried.after),
                    viewer: call.caller.tenant,
                    connections: node.openConnections)
            }
        }
        if isDryRun { return }
        if call.query["confirm"] != nil {
            confirmSeconds = node.replica.withState { $0.trials[written.revision]?.seconds }
        }
        // Even if the plan has no zone: the manifest may repeat a word that isn't in force yet.
        wait = try await node.wait(for: written.revision, ifWantedBy: call, isOfZones: call.caller.tenant == nil)
    }
}
