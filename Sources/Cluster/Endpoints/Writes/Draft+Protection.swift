// SPDX-License-Identifier: Apache-2.0
import Answers
import Store
import Topology

extension Draft {
    /// The bound ports that the change deletes, or whose `hostBridge` it takes away.
    package var disconnectedPorts: [Port] {
        let renamed = Set(renamedPorts.map(\.old.path))
        var lost = deletedPorts.filter { !renamed.contains($0.path) }
        for case .delete(let key, true) in operations {
            lost += topology.cascade(of: key).filter { changed[$0] == nil }.compactMap { topology[$0]?.as(Port.self) }
        }
        for case (let key, let object?) in changed where key.kind == Bridge.kind {
            guard topology.bridges[key.path]?.hostBridge != object.as(Bridge.self)?.hostBridge else { continue }
            lost += topology.ports.ports(of: key.path).filter { $0.guest != nil }
        }
        return lost.filter { $0.host != nil && !$0.isMonitor }.sorted { $0.path < $1.path }
    }

    /// Those of ``disconnectedPorts`` that need `allowDisconnect`. The protection before the change counts, because a fragment
    /// lacks `protected` too.
    package func protectedPorts() -> [Port] {
        disconnectedPorts.filter { port in
            let protection = topology.protection(of: port.path.device.tenant)
            return protection.isStrict || honorsProtection && protection.isProtected
        }
    }

    /// For changes that a protection only warns of, and for those that end it.
    package var protectionWarnings: [String] {
        var warnings = Set(disconnectedPorts.map(\.path.device.tenant)).sorted().filter { tenant in
            let protection = topology.protection(of: tenant)
            return protection.isProtected && !protection.isStrict && !honorsProtection
        }.map {
            "warning: tenant \($0) is protected, and this disconnects workloads; selvage undo takes it back, and protected=strict would refuse it"
        }
        for case (let key, nil) in changed where key.kind == Protection.kind && honorsProtection {
            guard topology.protection(of: key.path.tenant).isProtected else { continue }
            warnings.append("warning: the manifest lacks protected, so tenant \(key.path.tenant) loses its protection")
        }
        return warnings
    }

    func refuseDisconnecting() throws(APIError) {
        let byTenant = Dictionary(grouping: protectedPorts(), by: \.path.device.tenant)
        if byTenant.isEmpty { return }
        let problems = byTenant.sorted { $0.key < $1.key }.prefix(Problem.maxReported).map { tenant, ports in
            let names =
                ports.prefix(10).map(\.path.localName).joined(separator: ", ")
                + (ports.count > 10 ? " and \(ports.count - 10) more" : "")
            return Problem(
                "tenant \(tenant)",
                "is protected, and this \(honorsProtection ? "manifest" : "change") would disconnect \(names)",
                remedy: (honorsProtection
                    ? "to add a fragment, pass --merge; to rename a port, use selvage rename; " : "")
                    + "to disconnect them, pass --allow-disconnect (allowDisconnect=true)"
            )
        }
        throw APIError(
            409, "protected", "The tenant is protected",
            problems.map { "\($0.object) \($0.reason)" }.joined(separator: "; "), problems: problems)
    }

    private var deletedPorts: [Port] { changed.compactMap { $1 == nil ? topology[$0]?.as(Port.self) : nil } }

    var renamedPorts: [(old: Port, new: Port)] {
        guard changed.contains(where: { $1 == nil }) else { return [] }
        var deleted = DeletedPorts(deletedPorts.sorted { $0.path < $1.path })
        let created = changed.compactMap { topology[$0] == nil ? $1?.as(Port.self) : nil }
        return created.sorted { $0.path < $1.path }.compactMap { port in
            deleted.takePredecessor(of: port).map { ($0, port) }
        }
    }
}

extension ChangeAnswer {
    /// The response to a planned change, still without its revision.
    package init(_ draft: inout Draft) throws(APIError) {
        try draft.followDeclarations()
        self.init(revision: 0, wait: nil)
        let (ports, notes) = (draft.disconnectedPorts, draft.notes + draft.protectionWarnings)
        if !ports.isEmpty { disconnects = ports.map(\.path.description) }
        if !notes.isEmpty { note = notes.joined(separator: "\n") }
    }
}
