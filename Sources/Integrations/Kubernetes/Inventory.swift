// SPDX-License-Identifier: Apache-2.0
import Wire

/// The resources of a cluster, with the indexes that translations need.
struct Inventory: Sendable {
    var nodes: [String: NodeAddresses] = [:]
    var namespaces: [String: Namespace] = [:]
    var services: [ResourceName: ServiceSpec] = [:]
    var clusterPolicies: [String: ClusterPolicy] = [:]
    /// By namespace and name.
    private(set) var pods: [String: [String: Pod]] = [:]
    private(set) var policies: [String: [String: NetworkPolicy]] = [:]
    /// The number of pods with each named port, by namespace.
    private(set) var namedPorts: [String: [NamedPort: Int]] = [:]
    private var slices: [ResourceName: EndpointSlice] = [:]
    private var sliceNames: [ResourceName: [String]] = [:]

    func pod(_ name: ResourceName) -> Pod? { pods[name.namespace]?[name.name] }

    func pods(in selection: PodSelection) -> [ResourceName] {
        pods.filter { selection.covers($0.key, namespaces[$0.key]) }.flatMap { namespace, pods in
            pods.compactMap { selection.selects($1) ? ResourceName(namespace, $0) : nil }
        }
    }

    func slices(of service: ResourceName) -> [EndpointSlice] {
        sliceNames[service, default: []].sorted().compactMap { slices[ResourceName(service.namespace, $0)] }
    }

    var servicesWithZoneHints: [ResourceName] {
        slices.filter { $1.endpoints.contains { !$0.hints.zones.isEmpty } }.map {
            ResourceName($0.namespace, $1.service)
        }
    }

    /// Returns whether its namespace has gained or lost a named port.
    mutating func set(_ name: ResourceName, _ new: Pod?) -> Bool {
        let (had, has) = (pod(name)?.ports ?? [], new?.ports ?? [])
        pods.set(new, at: name.namespace, name.name)
        var hasOtherPorts = false
        for port in had.symmetricDifference(has) {
            let before = namedPorts[name.namespace]?[port] ?? 0
            let after = before + (has.contains(port) ? 1 : -1)
            namedPorts.set(after == 0 ? nil : after, at: name.namespace, port)
            if before == 0 || after == 0 { hasOtherPorts = true }
        }
        return hasOtherPorts
    }

    mutating func set(_ name: ResourceName, _ new: NetworkPolicy?) { policies.set(new, at: name.namespace, name.name) }

    /// Returns the Services that it belongs or belonged to.
    mutating func set(_ name: ResourceName, _ new: EndpointSlice?) -> [ResourceName] {
        let (from, to) = (
            slices[name].map { ResourceName(name.namespace, $0.service) },
            new.map { ResourceName(name.namespace, $0.service) }
        )
        slices[name] = new
        if let from { sliceNames.remove(name.name, at: from) }
        if let to { sliceNames[to, default: []].append(name.name) }
        return [from, to].compactMap(\.self)
    }
}

/// Nested collections without empty ones.
extension Dictionary {
    mutating func set<Inner, Item>(_ item: Item?, at key: Key, _ inner: Inner) where Value == [Inner: Item] {
        self[key, default: [:]][inner] = item
        if self[key]?.isEmpty == true { self[key] = nil }
    }

    mutating func remove<Item: Equatable>(_ item: Item, at key: Key) where Value == [Item] {
        if let place = self[key]?.firstIndex(of: item) { self[key]?.remove(at: place) }
        if self[key]?.isEmpty == true { self[key] = nil }
    }
}
