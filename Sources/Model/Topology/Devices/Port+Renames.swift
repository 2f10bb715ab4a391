// SPDX-License-Identifier: Apache-2.0

extension Port {
    /// `tenant/device/port` before the first rename.
    var originalPath: String { "\(path.device.tenant)/\(originalName ?? path.localName)" }

    /// Pairs the deleted ports of a change with the new ports that are the same under another name.
    ///
    /// Only the objects tell, so this also finds the undo of a rename, and renames among several revisions.
    package static func renames(deleted: [Port], created: [Port]) -> [(old: Port, new: Port)] {
        if deleted.isEmpty || created.isEmpty { return [] }
        var candidates = Dictionary(grouping: deleted.sorted { $0.path < $1.path }, by: \.originalPath)
        return created.sorted { $0.path < $1.path }.compactMap { new in
            guard new.kind == .bridge, new.peer == nil,
                let index = candidates[new.originalPath]?.firstIndex(where: {
                    $0.kind == .bridge && $0.attachment == new.attachment
                }),
                let old = candidates[new.originalPath]?.remove(at: index)
            else { return nil }
            return (old, new)
        }
    }
}

extension TopologyDifference {
    package var renamedPorts: [(old: Port, new: Port)] {
        guard portChanges.contains(where: { ($0.before?.originalName ?? $0.after?.originalName) != nil }) else {
            return []
        }
        // A new port may have taken the old name already. It has another tunnel key.
        let replaced = portChanges.filter { $0.before?.tunnelKey != $0.after?.tunnelKey }
        return Port.renames(deleted: replaced.compactMap(\.before), created: replaced.compactMap(\.after)).filter {
            $0.path != $1.path
        }
    }
}
