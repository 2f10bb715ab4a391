// SPDX-License-Identifier: Apache-2.0
import FoundationEssentials
import Linux

/// systemd-networkd's global settings: see networkd.conf(5).
package enum NetworkdSettings {
    /// In descending order of precedence.
    private static let directories = ["/etc/systemd", "/run/systemd", "/usr/local/lib/systemd", "/usr/lib/systemd"]

    /// Whether networkd runs, and may remove the routes of other programs.
    package static func removesForeignRoutes(root: String = "") -> Bool {
        guard FileManager.default.fileExists(atPath: root + "/run/systemd/netif/state") else { return false }
        var dropIns: [String: String] = [:]
        for directory in directories.reversed().map({ root + $0 + "/networkd.conf.d" }) {
            for name in (try? FileManager.default.contentsOfDirectory(atPath: directory)) ?? []
            where name.hasSuffix(".conf") {
                dropIns[name] = directory + "/" + name
            }
        }
        let main = directories.lazy.compactMap { Files.text(of: root + $0 + "/networkd.conf") }.first
        let texts = [main] + dropIns.sorted { $0.key < $1.key }.map { Files.text(of: $0.value) }
        let key = "ManageForeignRoutes="
        let setting = texts.flatMap { ($0 ?? "").split(whereSeparator: \.isNewline) }
            .map { $0.filter { !$0.isWhitespace } }.last { $0.hasPrefix(key) }
        return !["no", "false", "off", "0", "n", "f"].contains(setting?.dropFirst(key.count).lowercased())
    }
}
