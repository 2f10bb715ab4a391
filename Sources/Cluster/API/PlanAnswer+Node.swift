// SPDX-License-Identifier: Apache-2.0
import Answers
import Endpoints
import Fields
import Machines
import Reachability
import Store
import Topology

extension PlanAnswer {
    /// When an answer lists the connections that open and close.
    enum ImpactReport {
        case never, inDryRun, always
    }

    /// Makes a change, or tries it if the call is a dry run.
    ///
    /// - Parameter check: the traffic that a dry run replays through the result.
    init(
        for call: Call, on node: any ReplicatedNode, impact usualReport: ImpactReport = .inDryRun,
        check: TrafficCheck? = nil,
        _ plan: (inout Draft) throws -> (items: [Item], note: String?)
    )
        async throws
    {
        let isDryRun = try call.isDryRun
        let report = call.query[Endpoint.Parameter.impact.name] == "false" ? .never : usualReport
        var breaches: [Breach] = []
        var tried: (keys: [ObjectKey], before: Topology, after: Topology)?
        var expecting: (tenants: [String], after: Topology)?
        var versions: (before: Topology, after: Topology)?
        var lost: (ports: [Port], isProtected: Bool) = ([], false)
        let trial = try call.number("confirm", 1...86_400).map {
            Trial(seconds: UInt32($0), tenant: call.caller.tenant)
        }
        let written = try await node.write(for: call, from: .confirmed) { draft in
            draft.isDryRun = isDryRun
            var planned = try plan(&draft)
            try Self.complete(&planned, &draft)
            if let trial, !planned.items.isEmpty { draft.add(.beginTrial(trial)) }
            lost = (draft.disconnectedPorts, call.honorsProtection && !draft.protectedPorts().isEmpty)
            if report == .always {
                tried = (draft.keysAffectingPackets, draft.topology, draft.applied(to: draft.topology))
            }
            return planned
        } reviewed: { draft in
            breaches = draft.breaches
            if isDryRun, check != nil { versions = (draft.topology, draft.outcome ?? draft.topology) }
            expecting = draft.outcome.map { (draft.expectingTenants.sorted(), $0) }
            if isDryRun, report != .never {
                tried = draft.outcome.map { (draft.keysAffectingPackets, draft.topology, $0) }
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
        if let tried, !items.isEmpty, tried.keys.isEmpty {
            impact = Impact()
        } else if let tried, !items.isEmpty {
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
        if let check, let (before, after) = versions {
            failures = try await node.search(for: call.caller) {
                check.failures(from: node.forAnalysis(before), to: node.forAnalysis(after), viewer: call.caller.tenant)
            }
        }
        if isDryRun { return }
        if call.query["confirm"] != nil {
            confirmSeconds = node.replica.withState { $0.trials[written.revision]?.seconds }
        }
        // Even if the plan has no zone: the manifest may repeat a word that isn't in force yet.
        wait = try await node.wait(for: written.revision, ifWantedBy: call, isOfZones: call.caller.tenant == nil)
    }

    /// Adds the changes that follow from declarations, and the warnings about the change as a whole.
    private static func complete(_ planned: inout (items: [Item], note: String?), _ draft: inout Draft) throws {
        let before = draft.changed
        try draft.followDeclarations()
        var warnings = draft.notes + draft.protectionWarnings
        if draft.changed.count > before.count {
            planned.items += draft.changed.keys.filter { before[$0] == nil }.sorted().map {
                Item(ObjectChange(key: $0, before: draft.topology[$0], after: draft.changed[$0] ?? nil))
            }.filter { !$0.changes.isEmpty }
        }
        if case let chains = draft.changed.keys.filter({ $0.kind == Chain.kind }), !chains.isEmpty {
            let shadowed = draft.applied(to: draft.topology).shadowedRules(in: chains)
            warnings += shadowed.prefix(20)
            if shadowed.count > 20 { warnings.append("warning: \(shadowed.count - 20) more rules never match") }
        }
        if !warnings.isEmpty { planned.note = ([planned.note].compactMap(\.self) + warnings).joined(separator: "\n") }
    }
}

extension Draft {
    fileprivate var keysAffectingPackets: [ObjectKey] {
        changed.filter { ObjectChange(key: $0.key, before: topology[$0.key], after: $0.value).affectsPackets }.map(
            \.key)
    }
}

extension Call {
    var isDryRun: Bool { get throws { try flag("dryRun") || flag("dry-run") } }

    /// The same caller's dry run, for a change that the node proposes.
    var asDryRun: Call {
        var call = self
        call.query = ["dryRun": "true"]
        return call
    }
}

extension Endpoint.Parameter {
    static let impact = query("impact", .boolean, "`false` skips the list of connections that open and close.")
}
