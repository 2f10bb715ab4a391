// SPDX-License-Identifier: Apache-2.0
import Topology

/// The differences between versions of FRRouting.
package enum FRRInstallation {
    /// From version 9 on, mgmtd passes the configuration to staticd, and from version 10 on to zebra and ripd too.
    package static var hasManager: Bool { FRRDirectory.program("mgmtd") != nil }

    /// Each pathspace has a directory in these. No option moves mgmtd's sockets elsewhere.
    package static let stateDirectories = ["/run/frr", "/var/lib/frr"]

    static func pathspace(of directory: String) -> String { "selvage-" + String(stableHash(directory), radix: 36) }

    /// The options that keep the daemons of one directory apart from all others on the host.
    package static func options(of daemon: String, in directory: String) -> [String] {
        hasManager ? ["-N", pathspace(of: directory)] : daemon == "bfdd" ? ["--bfdctl", "\(directory)/bfdd.sock"] : []
    }
}
