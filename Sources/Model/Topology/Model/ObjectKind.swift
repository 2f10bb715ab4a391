// SPDX-License-Identifier: Apache-2.0
import Fields
import Wire

/// A kind of object, such as bridges. The API, manifests, the store and the command work with all kinds alike.
package final class ObjectKind: Sendable, Hashable {
    /// All kinds. A new ``ObjectType`` needs a line here, and nothing else outside its own file.
    package static let all: [ObjectKind] = [
        Bridge.kind,
        Router.kind,
        Port.kind,
        Host.kind,
        TunnelZone.kind,
        Chain.kind,
        PortGroup.kind,
        AddressGroup.kind,
        SecurityGroup.kind,
        Pool.kind,
        Mirror.kind,
        TenantSettings.kind,
        NeutronResource.kind,
        TenantDefaults.kind,
        Expectations.kind,
        Protection.kind,
        VIP.kind,
        KubernetesCluster.kind,
        ClusterSettings.kind,
    ]

    /// The parts of an object's name. The raw value is their number.
    package enum Naming: Int, Sendable {
        /// `name`: objects of operators.
        case plain = 1
        /// `tenant/name`
        case ofTenant
        /// `tenant/device/name`
        case ofDevice

        package var parts: [String] { ["tenant", "device"].prefix(rawValue - 1) + ["name"] }
    }

    /// The place of a kind's objects in manifests. Their ``section`` is at the top, in a tenant or in a device, by their ``naming``.
    package enum Layout: Sendable, Equatable {
        /// `section: { NAME: { … } }`
        case map
        /// A map of objects that have ports and links. All devices of a tenant share one set of names.
        case devices
        /// `section: [NAME, { name: NAME, … }]`
        case list
        /// A map, but the keys of the object `default` stand at the top of the manifest.
        case mapWithDefault
        /// Only the object `default` exists, and only if the top of the manifest has one of its keys.
        case top
        /// The keys stand in the tenant of the same name.
        case inTenant
        /// Like ``inTenant``, but the object belongs to the tenant, and is named `default`.
        case tenantField
        /// Manifests don't have the kind.
        case absent
    }

    package let type: any ObjectType.Type
    /// Stands for the kind in stored bytes and digests. Codes count up from 1.
    package let code: UInt8
    /// As in `port-group`.
    package let name: String
    /// The name in messages, such as `port group`.
    package let words: String
    package let naming: Naming
    package let layout: Layout
    /// Sorts kinds in plans and snapshots.
    package let rank: UInt8
    /// The first command format that has the kind; 0 for kinds with a ``FrozenLayout``.
    package let since: UInt8
    /// `nil`: the objects are in ``Topology/objects``.
    let table: ObjectTable?

    init(
        _ type: any ObjectType.Type, code: UInt8, _ name: String, _ naming: Naming = .ofTenant, layout: Layout = .map,
        rank: UInt8? = nil, since: UInt8 = 0, table: ObjectTable? = nil
    ) {
        (self.type, self.code, self.name, self.naming, self.layout) = (type, code, name, naming, layout)
        (self.rank, self.since, self.table) = (rank ?? code, since, table)
        words = name.pieces(between: "-").joined(separator: " ")
    }

    package static func named(_ name: String) -> ObjectKind? { all.first { $0.name == name } }

    /// The newest command format that the kind or one of its fields needs.
    package var newestFormat: UInt8 { type.keys.reduce(since) { max($0, $1.newestFormat) } }

    /// As in `port-groups`. `/v1/vips` is a released table, which also has the VIPs of routers' lists.
    package var plural: String { self == VIP.kind ? "vip-objects" : name + "s" }
    /// As in `PortGroup`.
    package var title: String { name.split(separator: "-").map { $0.prefix(1).uppercased() + $0.dropFirst() }.joined() }
    /// As in `portGroup`.
    package var identifier: String { name.prefix(1) + String(title.dropFirst()) }
    /// As in `portGroups`.
    package var section: String { identifier + "s" }

    /// A value for each kind, at the index `code - 1`. For facts that are needed for every object of a change.
    static func byCode<T>(_ fact: (ObjectKind) -> T) -> [T] { all.sorted { $0.code < $1.code }.map(fact) }

    /// Indices of some fields.
    func fields(where isWanted: (Key) -> Bool) -> [Int] {
        type.keys.enumerated().filter { isWanted($1) }.map { $0.offset }
    }

    package static func == (a: ObjectKind, b: ObjectKind) -> Bool { a === b }
    package func hash(into hasher: inout Hasher) { hasher.combine(code) }
}
