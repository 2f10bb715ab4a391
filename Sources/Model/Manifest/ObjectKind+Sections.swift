// SPDX-License-Identifier: Apache-2.0
import Fields
import Topology

extension ObjectKind {
    /// The kinds that have a section at the top of a manifest, in a tenant or in a device. Devices come last.
    package static func sections(_ naming: Naming) -> [ObjectKind] {
        let kinds = all.filter { $0.naming == naming && ![.top, .inTenant, .tenantField, .absent].contains($0.layout) }
            .sorted {
                $0.rank < $1.rank
            }
        return kinds.filter { $0.layout != .devices } + kinds.filter { $0.layout == .devices }
    }

    package var keyNames: [String] { type.keys.written(in: .manifest).map(\.name) }

    /// The members of a value that are fields of this kind.
    package func ownMembers(of value: Value) -> Value {
        let names = keyNames
        let own = value.resolvingAliases(among: names).members.filter { names.contains($0.key) }
        return Value(.object(own), at: value.position)
    }

    /// The objects of a section by name, in any of its spellings.
    package func entries(of section: Value?, at place: String, _ reading: Reading) -> [Value.Member] {
        guard let section, layout == .list || naming == .ofDevice && !section.isObject else {
            return reading.members(section, place)
        }
        return section.items.flatMap { item -> [Value.Member] in
            if item.isObject, layout != .list { return item.members }
            if let name = reading.read(.string, item["name"] ?? item, place, "the name of a \(words)") {
                return [.init(name, item.isObject ? item : .null, at: item.position)]
            }
            if item.isObject { _ = reading.members(item, place, known: ["name"] + keyNames) }
            return []
        }
    }
}
