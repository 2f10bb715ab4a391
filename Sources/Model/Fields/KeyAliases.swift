// SPDX-License-Identifier: Apache-2.0

/// Keys whose names in the API and in storage aren't the usual networking terms, which manifests use.
///
/// Exports of 0.7.0 and earlier have the API's names, so manifests and the editing commands accept them as aliases for ever.
package enum KeyAliases {
    package static let byKey = [
        "export": "tell",
        "floatingIPs": "floatingAddresses",
        "healthCheck": "monitor",
        "multihop": "far",
        "natMappings": "translations",
        "natMappingsPerPort": "translationsPerPort",
        "nic": "card",
        "serviceChain": "services",
        "timeouts": "lifetimes",
    ]
    private static let keysByAlias = Dictionary(uniqueKeysWithValues: byKey.map { ($1, $0) })

    /// The manifest's name for a name in the API.
    package static func key(forAPIName name: String) -> String { keysByAlias[name] ?? name }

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
