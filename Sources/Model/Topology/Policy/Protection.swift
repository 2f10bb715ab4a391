// SPDX-License-Identifier: Apache-2.0
import Fields

/// A tenant's guard against manifests that are incomplete by mistake.
package struct Protection: Sendable, Equatable {
    package var path: DevicePath
    package var isProtected = false

    package init(path: DevicePath) { self.path = path }

    package init(of tenant: String) { self.init(path: DevicePath(tenant: tenant, name: "default")) }
}

extension Protection: TenantObject {
    package static let kind = ObjectKind(Self.self, code: 16, "protection", layout: .tenantField, since: 12)
    package static let fields: [Field] = [
        Field("protected", \.isProtected, .flag, "`apply` needs `--allow-disconnect` to delete ports that are in use")
            .always()
    ]

    package func check(in topology: Topology, _ found: inout [Problem]) {
        if path != Protection(of: path.tenant).path {
            found.add(key, "would have no effect", remedy: "name it default")
        }
    }
}
