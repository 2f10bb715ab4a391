// SPDX-License-Identifier: Apache-2.0
import Fields

/// A resource of OpenStack's network API. The bridges, routers and ports of ``tenant`` are derived from these.
package struct NeutronResource: OperatorObject {
    /// `COLLECTION.ID`
    package var name: String
    /// Stored as text, because clients nest some attributes more deeply than stored values may be.
    private var json = "{}"
    package private(set) var attributes: Value = [:]
    /// Only the driver's settings have one: the secret that Nova's metadata service shares.
    package var password: String?

    /// The tenant of all projects. Ports on shared networks need their project's security groups in the bridge's tenant.
    package static let tenant = "openstack.neutron"
    package static let owner = "neutron"

    package static let kind = ObjectKind(Self.self, code: 13, "neutron-resource", .plain, layout: .absent, since: 4)
    package static let columns: [Column] = []
    package static let fields: [Field] = [
        Field(
            "attributes", Form<String>.checked("JSON") { (try? Value(json: Array($0.utf8))) != nil },
            "The resource as JSON",
            get: \.json, set: { ($0.json, $0.attributes) = ($1, (try? Value(json: Array($1.utf8))) ?? [:]) }
        ).only(in: .api),
        Field("password", \.password, .optional(.string), "The secret of Nova's metadata service").only(in: .api)
            .secret("hidden").since(9),
    ]

    package init(name: String) { self.name = name }

    package init(name: String, _ attributes: Value) throws(JSONError) {
        let bytes = attributes.json
        (self.name, json, self.attributes) = (name, String(decoding: bytes, as: UTF8.self), try Value(json: bytes))
    }

    package var manager: String? { Self.owner }

    package static func all(in topology: Topology) -> [NeutronResource] {
        topology.objects[kind]?.values.compactMap { $0.as() } ?? []
    }
}
