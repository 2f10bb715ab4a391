// SPDX-License-Identifier: Apache-2.0
import Fields
import FoundationEssentials
import Glibc
import Linux
import Store

/// The CNI plugin and its configuration, in the host's directories.
package enum CNIFiles {
    private static let plugin = "/opt/cni/bin/selvage"
    private static let loopback = "/opt/cni/bin/loopback"
    /// Runtimes use the first file in alphabetical order.
    private static let name = "05-selvage.conflist"
    private static let directory = "/etc/cni/net.d"
    private static let configuration = "\(directory)/\(name)"

    /// Other networks' files that the runtime prefers. Multus belongs there: it calls this plugin.
    package static var preferredFiles: [String] {
        ((try? FileManager.default.contentsOfDirectory(atPath: directory)) ?? []).filter { file in
            file < name && !file.contains("multus") && [".conf", ".conflist", ".json"].contains(where: file.hasSuffix)
        }.sorted()
    }

    /// Writes the configuration last, because it makes the Node Ready.
    static func install() throws {
        let program = try realPath("/proc/self/exe")
        if !FileManager.default.contentsEqual(atPath: program, andPath: plugin) { try copy(program, to: plugin) }
        // containerd needs this plugin. It is no link, so that installing the reference plugins can't overwrite ours.
        var existing = stat()
        if lstat(loopback, &existing) != 0 { try copy(program, to: loopback) }
        let old = try Files.read(configuration).flatMap { try? Value(json: $0) }
        let list = list(updating: old)
        if list.json != old?.json { try Files.replace(configuration, list.json, mode: 0o644) }
    }

    /// Keeps the plugins that other programs have chained, such as a service mesh.
    static func list(updating old: Value?) -> Value {
        let own: Value = [
            "type": "selvage", "bridge": .string("\(ChartPod.tenant)/pods"), "kubernetes": true,
            "socket": .string(ChartPod.socket), "capabilities": ["portMappings": true],
        ]
        let others = (old?["plugins"]?.items ?? []).filter { $0["type"] != "selvage" }
        return ["cniVersion": "1.0.0", "name": "selvage", "plugins": .array([own] + others)]
    }

    /// The loopback plugin stays: the next network may rely on it.
    static func remove() { for file in [configuration, plugin] { Files.remove(file) } }

    /// Atomic, because the runtime may start the plugin at any time.
    private static func copy(_ source: String, to target: String) throws {
        let temporary = target + ".new"
        Files.remove(temporary)
        try FileManager.default.copyItem(atPath: source, toPath: temporary)
        let file = open(temporary, O_RDONLY | O_CLOEXEC)
        defer { close(file) }
        guard fsync(file) == 0 else { throw SystemError(errno, "write \(temporary)") }
        try Files.rename(temporary, to: target)
    }
}
