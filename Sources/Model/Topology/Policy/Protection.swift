// SPDX-License-Identifier: Apache-2.0
import Fields

/// A tenant's guard against changes that disconnect its workloads by mistake.
package struct Protection: Sendable, Equatable {
    package var path: DevicePath
    /// `apply` refuses such changes, and other commands warn.
    package var isProtected = false
    /// All commands refuse them, and a manifest that omits the protection keeps it.
    package var isStrict = false

    package init(path: DevicePath) { self.path = path }
    package init(of tenant: String) { self.init(path: DevicePath(tenant: tenant, name: "default")) }
}

extension Protection: TenantObject {
    package static let kind = ObjectKind(Self.self, code: 16, "protection", layout: .tenantField, since: 12)
    package static let fields: [Field] = [
        Field(
            "protected", level,
            "Guards ports that are in use against deletion. With `true`, `apply` refuses and other commands warn; with `strict`, all refuse",
            get: { $0.isStrict ? nil : $0.isProtected },
            set: { protection, level in
                protection.isProtected = level ?? true
                protection.isStrict = level == nil
            }
        ).always().only(in: .manifest),
        Field("protected", \.isProtected, .flag, "`apply` needs `allowDisconnect` to delete ports that are in use")
            .always().only(in: .api),
        Field(
            "strict", \.isStrict, .flag, "With `protected`: all requests need `allowDisconnect`. Unchanged if omitted"
        )
        .only(in: .api).since(15),
    ]

    /// `nil` stands for `strict`.
    private static let level = Form<Bool?>.optional(.flag).or("strict", nil).showing("true, false or strict")

    package mutating func inherit(from topology: Topology, _ given: Value, _ dialect: Dialect) {
        if dialect == .api { isStrict = topology.protection(of: path.tenant).isStrict }
    }

    package mutating func finish(_ given: Value, _ scope: Scope) { isStrict = isStrict && isProtected }

    package func check(in topology: Topology, _ found: inout [Problem]) {
        if path != Protection(of: path.tenant).path {
            found.add(key, "would have no effect", remedy: "name it default")
        }
    }
}

extension Topology {
    package func protection(of tenant: String) -> Protection {
        self[Protection(of: tenant).key]?.as(Protection.self) ?? Protection(of: tenant)
    }
}
