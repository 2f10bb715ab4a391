// SPDX-License-Identifier: Apache-2.0
import Fields
import Machines
import Store
import Topology
import Wire

extension Draft {
    /// Completes a client's change, whichever route it came by: a changed port of a container or guest gets a declaration, and
    /// changed declarations reach their ports. Calling it again does nothing.
    package mutating func followDeclarations() throws(APIError) {
        if exchange(&hasFollowedDeclarations, with: true) { return }
        let edited = changed.compactMap { key, object -> (old: Port, new: Port)? in
            guard let new = object?.as(Port.self), new.takesDeclarations, let old = topology[key]?.as(Port.self) else {
                return nil
            }
            return (old, new)
        }.sorted { $0.new.path < $1.new.path }
        noteTransientChanges(of: edited)
        var bridges = Set(changed.keys.filter { $0.kind == Bridge.kind || $0.kind == Port.kind }.map(\.path))
        bridges.formUnion(changed.values.compactMap { $0?.as(Port.self)?.peer?.device })
        bridges = bridges.filter { path in
            [topology.bridges[path], changed[ObjectKey(Bridge.kind, path)]??.as(Bridge.self)].contains {
                $0?.workloads.isEmpty == false
            }
        }
        if edited.isEmpty, bridges.isEmpty { return }

        var edit = TopologyEdit(applied(to: topology))
        for (old, new) in edited {
            // These change the declarations themselves.
            if isUndo || isRename { edit.putWorkload(new) } else { edit.declare(changesFrom: old, to: new) }
            bridges.insert(new.path.device)
        }
        for path in bridges.sorted() {
            if edit.topology.bridges[path]?.workloads != topology.bridges[path]?.workloads ?? [] {
                notes += edit.applyDeclarations(of: path, since: topology.bridges[path])
                // A workload that starts meanwhile would miss the change.
                bounds.append(.topology(topology.revision))
            }
            let conflicts = edit.topology.declarationConflicts(on: path, since: topology)
            if !conflicts.isEmpty, !isRename {
                throw APIError(.invalid, Array(conflicts.prefix(Problem.maxReported)))
            }
        }
        add(edit)
    }

    private mutating func noteTransientChanges(of ports: [(old: Port, new: Port)]) {
        for (old, new) in ports where !isUndo && !isRename {
            if new.guest == nil, new.host != nil, new.addresses != old.addresses {
                notes.append(
                    "warning: the interface of \(new.path) keeps its old address, so restart the container now")
            }
            let loss = new.guest == nil ? "is lost when the container restarts" : "isn't exported"
            notes += new.undeclarableChanges(from: old).map { "warning: \($0) of \(new.path) \(loss)" }
        }
    }
}
