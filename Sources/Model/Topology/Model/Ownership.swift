// SPDX-License-Identifier: Apache-2.0
import Fields

/// Marks an object as a program's. `apply`, `diff` and `export` leave it alone.
package struct Ownership: Sendable, Hashable {
    package var owner: String?
    /// What the owner made the object for, in the owner's terms, such as `service:default/web`.
    package var origin: String?

    /// The first command format in which other objects than ports have owners.
    package static let format: UInt8 = 14

    package init(owner: String? = nil, origin: String? = nil) { (self.owner, self.origin) = (owner, origin) }

    /// The owner of a tenant's objects that were stored before ``format``.
    static func impliedOwner(of tenant: String?) -> String? {
        tenant == NeutronResource.tenant ? NeutronResource.owner : nil
    }
}

/// An object that a program may own.
package protocol OwnableObject: ObjectType {}

extension OwnableObject {
    static var ownershipFields: [Field] {
        [
            Field(
                "owner", .optional(.name), "Program that manages the object. Kept until set to `none`",
                get: { $0.ownership.owner }, set: { $0.ownership.owner = $1 }
            )
            .changed(by: .operators).only(in: .api).since(Ownership.format), originField,
        ]
    }

    static var originField: Field {
        let form = Form<String>.checked("up to 400 printable ASCII characters without spaces") {
            (1...400).contains($0.utf8.count) && $0.utf8.allSatisfy { (0x21...0x7e).contains($0) }
        }
        return Field(
            "origin", .optional(form), "Resource for which the owner created the object", get: { $0.ownership.origin },
            set: { $0.ownership.origin = $1 }
        )
        .changed(by: .operators).only(in: .api).since(Ownership.format)
    }
}

extension Topology {
    /// See ``ObjectType/manager``. The ports and links of a managed device are managed, too.
    package func manager(of key: ObjectKey) -> String? {
        guard let object = self[key] else { return nil }
        guard let port = object.as(Port.self) else { return object.content.manager }
        func manager(of device: DevicePath) -> String? { bridges[device]?.manager ?? routers[device]?.manager }
        return port.manager ?? manager(of: port.path.device) ?? port.peer.flatMap { manager(of: $0.device) }
    }
}
