// SPDX-License-Identifier: Apache-2.0
import Fields
import Topology
import Wire

/// The clients that should prefer an endpoint. Kubernetes derives them from a Service's `trafficDistribution` or topology mode.
struct EndpointHints: Sendable, Equatable {
    var hosts: Set<String> = []
    var zones: Set<String> = []
}

extension EndpointHints {
    init(_ value: Value) {
        func names(_ key: String) -> [String] { value.list(key).compactMap { $0["name"]?.text } }
        hosts = Set(names("forNodes").map(ObjectNames.host).filter { isValidName($0) })
        zones = Set(names("forZones").filter { isValidName($0) })
    }

    /// The hints in force for the ready endpoints of one Service port and address family.
    ///
    /// A kind of hints counts only if all these endpoints have it. Otherwise Kubernetes is still adding or removing the hints,
    /// and the few endpoints that have them would get all connections.
    static func inForce(among all: [EndpointHints]) -> [EndpointHints] {
        let (hasHosts, hasZones) = (all.allSatisfy { !$0.hosts.isEmpty }, all.allSatisfy { !$0.zones.isEmpty })
        return all.map { EndpointHints(hosts: hasHosts ? $0.hosts : [], zones: hasZones ? $0.zones : []) }
    }
}
