// SPDX-License-Identifier: Apache-2.0
import CInstaller
import Glibc

/// One file of an installation. `selvage install`, `make install`, the deb and the rpm all use ``all(for:)``.
struct InstalledFile {
    enum Content: Equatable {
        /// A copy of the running program.
        case program
        case link(to: String)
        case text(String, mode: mode_t = 0o644)
    }

    let path: String
    let content: Content
    /// Its path doesn't depend on the prefix.
    var isShared = false
    /// The operator edits it, so it is never replaced, and only removed while it is unchanged.
    var isConfiguration = false

    static let options = "/etc/selvage/node.env"
    static let dockerPlugin = "/docker/plugins/selvage.spec"

    static func all(for installation: Installation) -> [InstalledFile] {
        let (prefix, completions) = (installation.prefix, installation.completions)
        let service = installation.initSystem
        // A relative link is right below any root, but not if `lib` is a link itself.
        let plugin = Content.link(to: installation.isStaged ? "../../bin/selvage" : installation.program)
        var files = [
            Self(path: installation.program, content: .program),
            Self(path: "\(prefix)/bin/mm-ctl", content: .link(to: "selvage")),
            Self(path: "\(prefix)/lib/cni/selvage", content: plugin),
            Self(path: "\(prefix)/libexec/netavark/selvage", content: plugin),
            Self(path: "\(prefix)/share/bash-completion/completions/selvage", content: .text(completions.bash)),
            Self(path: "\(prefix)/share/zsh/site-functions/_selvage", content: .text(completions.zsh)),
            Self(path: "\(prefix)/share/fish/vendor_completions.d/selvage.fish", content: .text(completions.fish)),
            Self(
                path: installation.vendorDirectory + dockerPlugin,
                content: .text("unix:///run/selvage.sock.docker\n"), isShared: true),
            Self(path: installation.serviceFile, content: service.definition(prefix: prefix), isShared: true),
            Self(
                path: options, content: .text(String(cString: installer_node_env())), isShared: true,
                isConfiguration: true),
        ]
        if installation.isStaged || access("/etc/apparmor.d", F_OK) == 0 {
            files.append(
                Self(
                    path: "/etc/apparmor.d/abstractions/frr.d/selvage",
                    content: .text(String(cString: installer_frr_apparmor())), isShared: true))
        }
        return files
    }
}
