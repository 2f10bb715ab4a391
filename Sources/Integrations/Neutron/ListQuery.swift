// SPDX-License-Identifier: Apache-2.0
import Fields

/// The filters and the order of a list. Unknown filters are refused, because scripts delete what a list returns.
struct ListQuery {
    private let filters: [String: [String]]
    private let order: [(key: String, isDescending: Bool)]
    private let marker: String?

    private static let options = ["fields", "limit", "marker", "page_reverse", "sort_key", "sort_dir", "verbose"]
    private static let tagFilters = ["tags", "tags-any", "not-tags", "not-tags-any"]
    private static let addressFilters = ["ip_address", "ip_address_substr", "subnet_id"]

    init(_ kind: Resource, _ query: [String: [String]]) throws {
        filters = query.filter { !Self.options.contains($0.key) }
        marker = query["marker"]?.first
        let directions = query["sort_dir"] ?? []
        order = (query["sort_key"] ?? []).enumerated().map { ($1, directions.dropFirst($0).first == "desc") }
        let known = kind.attributes.map(\.name) + kind.derivedAttributes
        try Self.require(
            filters.keys.sorted(), in: known + Self.tagFilters + ["changed_since"], "filter of \(kind.plural)")
        try Self.require((filters["fixed_ips"] ?? []).map(Self.name), in: Self.addressFilters, "filter of fixed_ips")
        try Self.require(order.map(\.key), in: known, "attribute of \(kind.plural)")
        try Self.require(directions, in: ["asc", "desc"], "direction")
    }

    private static func require(_ words: [String], in known: [String], _ what: String) throws {
        guard let odd = words.first(where: { !known.contains($0) }) else { return }
        throw NeutronError.invalid("\(odd) is not a valid \(what): \(suggestion(odd, known))")
    }

    private static func name(of pair: String) -> String { String(pair.prefix { $0 != "=" }) }

    /// Lists have one page. Some clients ask for the resources behind its last one all the same.
    ///
    /// - Parameter all: in order of their ids.
    func page(of all: [Value]) -> [Value] {
        let found = all.filter { resource in filters.allSatisfy { Self.matches(resource, $0.key, $0.value) } }
        if order.isEmpty { return found.filter { $0.id > marker ?? "" } }
        let sorted = found.sorted(by: precedes)
        return marker == nil ? sorted : Array(sorted.drop { $0.id != marker }.dropFirst())
    }

    private func precedes(_ a: Value, _ b: Value) -> Bool {
        guard let (key, isDescending) = order.first(where: { a.string($0.key) != b.string($0.key) }) else {
            return false
        }
        return ((a.number(key) ?? 0, a.string(key)) < (b.number(key) ?? 0, b.string(key))) != isDescending
    }

    private static func matches(_ resource: Value, _ key: String, _ wanted: [String]) -> Bool {
        if tagFilters.contains(key) {
            let found = wanted.flatMap { $0.split(separator: ",") }.map { resource.list("tags").contains(.text($0)) }
            return (key.hasSuffix("any") ? found.contains(true) : !found.contains(false)) != key.hasPrefix("not")
        }
        if key == "changed_since" { return wanted.contains { resource.string("updated_at") >= $0 } }
        guard let value = resource[key] else { return false }
        if value == true || value == false { return wanted.contains { $0.lowercased() == value.text } }
        guard key == "fixed_ips" else { return value.items.contains { wanted.contains($0.text ?? "") } }
        return Dictionary(grouping: wanted, by: name).allSatisfy { name, pairs in
            pairs.map { $0.dropFirst(name.count + 1) }.contains { text in
                value.items.contains {
                    name == "ip_address_substr" ? $0.string("ip_address").contains(text) : $0.string(name) == text
                }
            }
        }
    }
}
