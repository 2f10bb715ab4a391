// SPDX-License-Identifier: Apache-2.0
import Glibc

/// Finds other packages' programs. `PATH` is ignored: a user's lacks `sbin`, and the node runs these programs as root.
package enum SystemProgram {
    private static let directories = [
        "/usr/sbin", "/usr/local/sbin", "/sbin", "/usr/bin", "/usr/local/bin", "/bin",
    ]
    /// The first on Debian and Alpine, the second on Red Hat.
    private static let frrDirectories = ["/usr/lib/frr", "/usr/libexec/frr"]

    /// `nil` if the program isn't installed.
    package static func path(_ name: String) -> String? { path(name, in: directories) }

    /// OpenBGPD also installs a `bgpd`, so FRRouting's daemons aren't searched in the common directories.
    package static func path(frrDaemon name: String) -> String? { path(name, in: frrDirectories) }

    private static func path(_ name: String, in directories: [String]) -> String? {
        directories.map { "\($0)/\(name)" }.first { access($0, X_OK) == 0 }
    }
}
