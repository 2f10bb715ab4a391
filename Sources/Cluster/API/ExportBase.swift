// SPDX-License-Identifier: Apache-2.0
import Endpoints
import Manifest
import Store
import TLS
import Topology
import Wire

/// Names the export that an edited manifest was made from, as `TENANT:DIGEST`. A revision wouldn't do: containers come and go
/// without changing the export.
enum ExportBase {
    /// The base of tenants that don't exist yet.
    private static let new = "new"

    static func name(of export: String, tenant: String) -> String {
        "\(tenant):\(hexadecimal(Array(Cryptography.sha256(Array(export.utf8)).prefix(16))))"
    }

    /// Refuses a manifest that would overwrite what its author hasn't seen. The caller may write all `tenants`.
    static func check(_ base: String, for tenants: Set<String>, in topology: Topology, _ caller: Caller)
        throws(APIError)
    {
        for tenant in tenants.sorted() {
            guard base.hasPrefix(tenant + ":") else {
                if base == new, !topology.tenants.contains(tenant) { continue }
                throw .invalid(
                    "tenant \(tenant)", base == new ? "exists already" : "isn't the one that was exported",
                    "edit one tenant at a time")
            }
            let export = ManifestWriter.write(topology, tenant: tenant, hidesSecrets: !caller.seesSecrets)
            guard name(of: export, tenant: tenant) == base else {
                throw APIError(
                    .conflict, [Problem("tenant \(tenant)", "was changed since the export", remedy: "export it again")])
            }
        }
    }
}
