// SPDX-License-Identifier: Apache-2.0
import CInstaller
import Glibc
import Linux
import Wire

/// The service manager that runs the node.
enum InitSystem {
    case systemd, openRC

    /// A host with neither gets a systemd unit, as an image that hasn't booted yet needs.
    static var ofHost: Self { !systemd.isRunning && SystemProgram.path("openrc-run") != nil ? .openRC : .systemd }

    /// False in a chroot, whose network belongs to another system.
    var isRunning: Bool { access(self == .systemd ? "/run/systemd/system" : "/run/openrc/softlevel", F_OK) == 0 }

    var startCommand: String {
        self == .systemd
            ? "systemctl enable --now selvage" : "rc-update add selvage default && rc-service selvage start"
    }

    func definition(prefix: String) -> InstalledFile.Content {
        let template = String(cString: self == .systemd ? installer_systemd_unit() : installer_openrc_script())
        return .text(
            template.replacing("@PREFIX@", with: prefix), mode: self == .systemd ? 0o644 : 0o755)
    }

    /// The inverse of ``definition(prefix:)``, also for the units of earlier versions.
    static func prefix(in definition: String) -> String? {
        for line in definition.split(separator: "\n") {
            let words = line.split { $0 == "=" || $0 == " " }
            if words.count > 1, ["ExecStart", "command"].contains(words[0]), words[1].hasSuffix("/bin/selvage") {
                return String(words[1].dropLast("/bin/selvage".count))
            }
        }
        return nil
    }

    var isServiceActive: Bool {
        SystemProgram.succeeds(
            self == .systemd ? ["systemctl", "is-active", "selvage"] : ["rc-service", "selvage", "status"])
    }

    func reload() throws { if self == .systemd { try run("systemctl", "daemon-reload") } }

    func restartService() throws {
        try self == .systemd ? run("systemctl", "restart", "selvage") : run("rc-service", "selvage", "restart")
    }

    func disableService() throws {
        if self == .systemd {
            try run("systemctl", "stop", "selvage")
            try run("systemctl", "disable", "--quiet", "selvage")
            _ = SystemProgram.succeeds(["systemctl", "reset-failed", "selvage"])
        } else {
            try run("rc-service", "selvage", "stop")
            // This fails if no runlevel has the service.
            _ = SystemProgram.succeeds(["rc-update", "--all", "del", "selvage"])
        }
    }

    private func run(_ command: String...) throws {
        if SystemProgram.succeeds(command, showsErrors: true) { return }
        throw Explanation(
            "\(command.joined(separator: " ")) failed",
            self == .systemd ? "see journalctl -u selvage" : "see /var/log/selvage.log")
    }
}
