// SPDX-License-Identifier: Apache-2.0
import Reachability

/// Security groups that would allow the traffic of a period.
package struct GroupsResponse: Codable, Sendable {
    /// RFC 3339.
    package var from: String
    package var until: String
    /// What the groups may lack.
    package var caveats: [String]
    /// For `apply --merge`. Its comments repeat the period and the caveats.
    package var manifest: String
    /// The connections that the manifest opens and closes.
    package var impact: Impact?
    /// Set if the groups would break observed traffic, a pool or an expectation. The manifest then has only comments.
    package var failures: [String]?

    package init(from: String, until: String, caveats: [String], manifest: String) {
        self.from = from
        self.until = until
        self.caveats = caveats
        self.manifest = manifest
    }
}
