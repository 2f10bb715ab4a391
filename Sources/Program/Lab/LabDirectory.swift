// SPDX-License-Identifier: Apache-2.0
import Fields
import FoundationEssentials
import Glibc
import Linux
import Topology
import Wire

/// The directory of a lab, and the paths in it.
package struct LabDirectory: Sendable {
    package let name: String
    package let path: String

    /// The directory of a lab of this user.
    ///
    /// - Throws: ``LabError`` for an invalid name, or if other users can write to the parent directory.
    package init(name: String) throws {
        guard isValidName(name) else {
            throw LabError(
                "\(name): not a valid lab name",
                "use 1 to 63 letters, digits, \"-\", \"_\" and \".\", starting with a letter or digit")
        }
        try LabDirectory.checkBase()
        self.name = name
        path = LabDirectory.base + "/" + name
    }

    /// A lab's directory by its path. Used inside the lab, where every user appears as root and ``base`` would be wrong.
    package init(path: String) {
        self.path = path
        name = path.split(separator: "/").last.map(String.init) ?? path
    }

    /// Parent directory of this user's labs: in /run for root, in `XDG_RUNTIME_DIR` if that is set, else in /tmp.
    private static var base: String {
        if getuid() == 0 { return "/run/selvage-labs" }
        if let runtime = ProcessInfo.processInfo.environment["XDG_RUNTIME_DIR"], runtime.hasPrefix("/") {
            return runtime + "/selvage-labs"
        }
        return "/tmp/selvage-labs-\(getuid())"
    }

    /// Makes sure that only this user can write to ``base``. In /tmp, others could create it first and put files there that
    /// decide what we kill or run.
    private static func checkBase() throws {
        guard isPrivateDirectory(base) ?? true else {
            throw LabError(
                "\(base) belongs to another user, or others can write to it",
                "remove it, or set XDG_RUNTIME_DIR to a directory that you own")
        }
    }

    /// Names of the labs that have a directory.
    package static func all() throws -> [String] {
        try checkBase()
        return ((try? FileManager.default.contentsOfDirectory(atPath: base)) ?? []).filter { isValidName($0) }.sorted()
    }

    /// The manifest that is in force.
    package var manifest: String { path + "/manifest.yaml" }
    /// The hosts of that manifest, one a line.
    var hostsFile: String { path + "/host-names" }
    package var socket: String { path + "/lab.sock" }
    /// Process id and start time of the supervisor.
    package var processFile: String { path + "/supervisor" }
    /// The socket of a host's node.
    package func nodeSocket(_ host: String) -> String { "\(path)/\(host).sock" }
    /// Configuration of a node's underlay routing.
    package func nodeUnderlay(_ host: String) -> String { "\(path)/\(host).underlay.yaml" }
    /// The files of a host's node.
    package func nodeData(_ host: String) -> String { "\(path)/\(host).data" }
    /// The offset of a host's clock: see ``LabClock``.
    func clock(_ host: String) -> String { "\(path)/\(host).clock" }
    /// The log of a host's node.
    package func nodeLog(_ host: String) -> String { "\(path)/\(host).log" }
    package var log: String { path + "/lab.log" }
    /// Directory where namespaces are mounted; visible inside the lab only.
    package var namespaces: String { path + "/net" }
    /// The namespace of a host.
    package func hostNamespace(_ host: String) -> String { "\(namespaces)/host.\(host)" }
    /// The mount point of a host's sysfs.
    func hostDevices(_ host: String) -> String { "\(namespaces)/devices.\(host)" }
    /// The namespace of a machine.
    package func machineNamespace(_ port: PortPath) -> String {
        "\(namespaces)/" + port.description.replacing("/", with: ":")
    }

    /// Creates the directory. Only this user can read it.
    func create() throws {
        try FileManager.default.createDirectory(
            atPath: LabDirectory.base, withIntermediateDirectories: true, attributes: [.posixPermissions: 0o700])
        // Another user may have created it since the first check.
        try LabDirectory.checkBase()
        try FileManager.default.createDirectory(
            atPath: namespaces, withIntermediateDirectories: true, attributes: [.posixPermissions: 0o700])
    }

    /// The kernel ends a killed supervisor's nodes one by one, so they may write files for a moment longer.
    func remove() {
        for _ in 0..<200 {
            try? FileManager.default.removeItem(atPath: path)
            guard FileManager.default.fileExists(atPath: path) else { return }
            usleep(10_000)
        }
    }

    /// The supervisor's process id, if it runs.
    package var supervisor: Int32? {
        guard let text = try? String(contentsOfFile: processFile, encoding: .utf8) else { return nil }
        let words = text.split(separator: " ")
        guard words.count == 2, let pid = Int32(words[0]), let start = LabDirectory.startTime(pid),
            start == String(words[1])
        else { return nil }
        return pid
    }

    /// Start time of a process, in the kernel's ticks. It tells a process from a later one with the same ID.
    static func startTime(_ pid: Int32) -> String? {
        guard let text = try? String(contentsOfFile: "/proc/\(pid)/stat", encoding: .utf8),
            let end = text.lastIndex(of: ")")
        else { return nil }
        let fields = text[text.index(after: end)...].split(separator: " ")
        // Zombies have ended, too.
        guard fields.count > 19, fields[0] != "Z" else { return nil }
        return String(fields[19])
    }
}

/// An error of a lab command.
package struct LabError: ExplainedError, Sendable {
    package let explanation: Explanation

    package init(_ reason: String, _ remedy: String) { explanation = Explanation(reason, remedy) }
}
