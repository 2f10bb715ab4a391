// SPDX-License-Identifier: Apache-2.0
import Answers
import Endpoints
import Reachability
import Store
import Topology

extension PlanAnswer {
    /// When an answer lists the connections that open and close.
    enum ImpactReport {
        case never, inDryRun, always
    }

    /// Makes a change, or tries it if the call is a dry run.
    init(
        for call: Call, on node: any ReplicatedNode, impact report: ImpactReport = .inDryRun,
        _ plan: (inout Draft) throws -> (items: [Item], note: String?)
    )
        async throws
    {
        let isDryRun = try call.flag("dryRun") || call.flag("dry-run")
        var breaches: [Breach] = []
        var tried: (keys: [ObjectKey], before: Topology, after: Topology)?
        var expecting: (tenants: [String], after: Topology)?
        var lost: (ports: [Port], isProtected: Bool) = ([], false)
        let trial = try call.number("confirm", 1...86_400).map {
            Trial(seconds: UInt32($0), tenant: call.caller.tenant)
        }
        let written = try await node.write(for: call, from: .confirmed) { draft in
            draft.isDryRun = isDryRun
            let planned = try plan(&draft)
            if let trial, !planned.items.isEmpty { draft.add(.beginTrial(trial)) }
            lost = (draft.disconnectedPorts, draft.honorsProtection && !draft.protectedPorts().isEmpty)
            if report == .always {
                tried = (Array(draft.changed.keys), draft.topology, draft.applied(to: draft.topology))
            }
            return planned
        } reviewed: { draft in
            breaches = draft.breaches
            expecting = draft.outcome.map { (draft.expectingTenants.sorted(), $0) }
            if isDryRun, report != .never {
                tried = draft.outcome.map { (Array(draft.changed.keys), draft.topology, $0) }
            }
        }
        self.init(
            items: written.result.items, revision: written.revision, applied: !isDryRun, note: written.result.note,
            breaches: breaches.isEmpty ? nil : breaches)
        if !lost.ports.isEmpty { disconnects = lost.ports.map(\.path.description) }
        if lost.isProtected { isProtected = true }
        if let (tenants, after) = expecting, !tenants.isEmpty {
            // The change may be in force already, so a busy node only leaves the warnings out.
            let warnings =
                (try? await node.search(for: call.caller) { tenants.flatMap(node.forAnalysis(after).futureBreaches) })
                ?? []
            if !warnings.isEmpty { note = ([note].compactMap(\.self) + warnings.prefix(10)).joined(separator: "\n") }
        }
        if let tried, !items.isEmpty {
            do {
                impact = try await node.search(for: call.caller) {
                    Impact(
                        of: tried.keys, from: node.forAnalysis(tried.before), to: node.forAnalysis(tried.after),
                        viewer: call.caller.tenant,
                        connections: node.openConnections)
                }
            } catch  where !isDryRun {
                note = [
                    note,
                    "the change was made, but the node is too busy to list the connections that it allows or blocks",
                ]
                .compactMap(\.self).joined(separator: "\n")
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
