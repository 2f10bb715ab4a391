// SPDX-License-Identifier: Apache-2.0
import Fields
import Topology

extension Objects {
    /// Expands a short name, such as `vm` or `lan/vm` for `shop/lan/vm`. A full name costs no request.
    static func resolve(
        _ text: String, of kind: ObjectKind, _ client: ClientOptions, tenant: String? = nil, stale: Bool = false
    ) async throws -> String {
        let parts = text.split(separator: "/", omittingEmptySubsequences: false)
        guard parts.count < kind.naming.rawValue, parts.allSatisfy({ isValidName($0) }) else {
            return try name(text, of: kind)
        }
        let objects = try await list(client, kind, given(["tenant": tenant, "stale": stale]))
        let matches = objects.filter { $0["name"]?.text?.hasSuffix("/" + text) == true }
        // A link is named after the device that it leads to, and a workload often has the same name.
        let unlinked = matches.filter { $0["peer"] == nil }
        let names = (unlinked.isEmpty ? matches : unlinked).compactMap { $0["name"]?.text }
        if names.count == 1 { return names[0] }
        if names.isEmpty {
            throw Complaint(
                "\(text): not the name of a \(kind.words): see selvage get \(kind.plural)", ExitStatus.usage)
        }
        throw Complaint(
            """
            \(text): matches \(names.count) names: use a longer name, such as \
            \(names.prefix(4).joined(separator: " or "))
            """,
            ExitStatus.usage)
    }
}
