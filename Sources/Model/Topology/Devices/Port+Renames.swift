// SPDX-License-Identifier: Apache-2.0

/// A rename deletes a port and creates another. Only the two objects tell that, so the undo of a rename is one too.
extension Port {
    /// `tenant/device/port` before the first rename.
    package var originalPath: String { "\(path.device.tenant)/\(originalName ?? path.localName)" }

    /// Whether this new port is a deleted one under another name.
    package func isRenamed(from old: Port) -> Bool {
        kind == .bridge && old.kind == .bridge && peer == nil && path != old.path && attachment == old.attachment
            && originalPath == old.originalPath
    }
}

/// The ports that one change has deleted. Each can be renamed once.
package struct DeletedPorts {
    /// Tenants can set `originalName`, and every node searches these lists when it applies the log.
    private static let maxNamesakes = 8
    private var byOriginalPath: [String: [Port]] = [:]

    package init(_ ports: [Port] = []) { for port in ports { insert(port) } }

    package mutating func insert(_ port: Port) {
        let name = port.originalPath
        if byOriginalPath[name]?.count != Self.maxNamesakes { byOriginalPath[name, default: []].append(port) }
    }

    package mutating func takePredecessor(of port: Port) -> Port? {
        guard !byOriginalPath.isEmpty, let index = byOriginalPath[port.originalPath]?.firstIndex(where: port.isRenamed)
        else { return nil }
        return byOriginalPath[port.originalPath]?.remove(at: index)
    }
}

extension TopologyDifference {
    /// The log gives a renamed port its old tunnel key, so this also works across several revisions.
    package var renamedPorts: [(old: Port, new: Port)] {
        guard portChanges.contains(where: { ($0.before?.originalName ?? $0.after?.originalName) != nil }) else {
            return []
        }
        var byKey = Dictionary(portChanges.compactMap(\.before).map { ($0.tunnelKey, $0) }) { first, _ in first }
        return portChanges.compactMap(\.after).compactMap { new in
            byKey.removeValue(forKey: new.tunnelKey).flatMap { new.isRenamed(from: $0) ? ($0, new) : nil }
        }
    }
}
