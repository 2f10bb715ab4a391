// SPDX-License-Identifier: Apache-2.0
import Fields
import Wire

/// A machine that runs a node.
package struct Host: Sendable, Equatable {
    package var name: String
    /// The tunnel address in each zone that it is in.
    package var tunnelAddresses: [String: IPAddress] = [:]
    /// The underlay interface's rate in kbit/s, needed for ``PortQuality/guarantee``. The host shapes to this rate so
    /// that packets queue locally. `nil`: unlimited.
    package var rate: UInt32?
    /// Further DNS names in the certificate of its node.
    package var dnsNames: [String] = []
    /// Whether it leaves to other hosts every role that they can take.
    package var isDrained = false
    /// The tenants whose workloads it may run as a worker.
    package var tenants: Set<String> = []
    /// Whether its node was removed from the cluster, so that nothing is sent to it. Set only in the copy that a node forwards by.
    package var isRemoved = false
    /// The addresses of its interfaces. Set only in the copy that a node forwards by, and only if rules or routes need them.
    package var otherAddresses: Set<IPAddress> = []

    private static let anyTenant = "*"

    package init(name: String) { self.name = name }

    package func isGranted(_ tenant: String) -> Bool { tenants.contains(tenant) || tenants.contains(Self.anyTenant) }
}

extension Host: OperatorObject {
    package static let kind = ObjectKind(Self.self, code: 4, "host", .plain, rank: 2, table: .init(\.hosts, by: \.name))
    package static let columns = [
        Column("tunnelAddresses", title: "TUNNEL ADDRESSES"), Column("rate"), Column("drained"),
    ]
    package static let fields: [Field] = [
        Field("zones", \.tunnelAddresses, .dictionary(.name, address), "Tunnel address in each zone")
            .inAPI("tunnelAddresses").written { $1 == .api || !$0.hasOnlyDefaultZone }
            .planned { [("address", $0.value(.api)["tunnelAddresses"]?.words(members: ", ") ?? "")] },
        Field("address", \.tunnelAddresses["default"], .optional(address), "Tunnel address in the zone `default`")
            .only(in: .manifest).written { host, _ in host.hasOnlyDefaultZone }.unplanned(),
        Field(
            "rate", \.rate, .optional(.rate),
            "Link speed of the host's underlay interface. Required for bandwidth guarantees"),
        Field(
            "dnsNames", \.dnsNames,
            Form<[String]>.list(.domain).refusing("has more than 8 names", "remove some") { $0.items.count > 8 },
            "Additional DNS names in the host's API certificate; 8 at most"
        ).since(9),
        Field("drained", \.isDrained, .flag, "Set by `selvage drain`. A request without this key leaves it unchanged")
            .only(in: .api).since(15),
        Field(
            "tenants", \.tenants, .set(.checked("a tenant's name, or *") { $0 == anyTenant || isValidName($0) }),
            "With `restrictWorkers`: the tenants whose ports the host may create and bind; `*` for all"
        ).since(ClusterSettings.format),
    ]

    private static let address = Form<IPAddress>.described("an IP address") { IPAddress($0) }
    private var hasOnlyDefaultZone: Bool { Array(tunnelAddresses.keys) == ["default"] }

    /// A manifest needn't repeat the addresses that a host joined with.
    package mutating func inherit(from topology: Topology, _ given: Value, _ dialect: Dialect) {
        if given["drained"] == nil { isDrained = topology.hosts[name]?.isDrained ?? false }
        guard dialect == .manifest, given["address"] == nil, given["zones"] == nil else { return }
        tunnelAddresses = topology.hosts[name]?.tunnelAddresses ?? [:]
    }
}

extension Topology {
    package func isDrained(_ host: String?) -> Bool { host.flatMap { hosts[$0] }?.isDrained ?? false }

    /// The host of a name, new if there is none, with an address for tunnels in the zone `default`.
    package func host(_ name: String, at tunnelAddress: String?) -> Host {
        var host = hosts[name] ?? Host(name: name)
        if let address = tunnelAddress.flatMap({ IPAddress($0) }) { host.tunnelAddresses["default"] = address }
        return host
    }
}
