// SPDX-License-Identifier: Apache-2.0

/// The usual networking terms for keys that were released under other names.
///
/// Manifests and the editing commands accept an alias wherever its key is valid. Output and the API's objects have only
/// the released key.
package enum KeyAliases {
    package static let byKey = [
        "card": "nic",
        "far": "multihop",
        "floatingAddresses": "floatingIPs",
        "lifetimes": "timeouts",
        "machines": "workloads",
        "monitor": "healthCheck",
        "services": "serviceChain",
        "tell": "export",
        "translations": "natMappings",
        "translationsPerPort": "natMappingsPerPort",
    ]
    private static let keysByAlias = Dictionary(uniqueKeysWithValues: byKey.map { ($1, $0) })

    /// Returns `nil` unless `name` is the alias of a known key.
    package static func key(for name: String, among known: [String]) -> String? {
        keysByAlias[name].flatMap { known.contains($0) && !known.contains(name) ? $0 : nil }
    }
}

extension Value {
    /// Renames the members that have one of the keys' own ``Key/aliases``.
    func resolvingAliases(of keys: [Fields.Key]) -> Value {
        var resolved = self
        for (index, member) in members.enumerated() {
            if let key = keys.first(where: { $0.aliases.contains(member.key) }), resolved[key.name] == nil {
                resolved.members[index].key = key.name
            }
        }
        return resolved
    }

    /// Renames the members that are aliases of known keys. An alias beside its own key stays, so that it gets reported.
    package func resolvingAliases(among known: [String]) -> Value {
        var resolved = self
        for (index, member) in members.enumerated() {
            if let key = KeyAliases.key(for: member.key, among: known), self[key] == nil {
                resolved.members[index].key = key
            }
        }
        return resolved
    }
}
