// SPDX-License-Identifier: Apache-2.0
import FoundationEssentials
import HostStack
import Testing

@Suite struct NetworkdSettingsTests {
    private static let running = ["run/systemd/netif/state": ""]

    @Test(arguments: [
        ([:], false),
        (running, true),
        (running.merging(["etc/systemd/networkd.conf": "[Network]\n#ManageForeignRoutes=no\n"]) { $1 }, true),
        (running.merging(["etc/systemd/networkd.conf": "[Network]\r\nManageForeignRoutes = No\r\n"]) { $1 }, false),
        (
            running.merging([
                "etc/systemd/networkd.conf": "ManageForeignRoutes=no",
                "usr/lib/systemd/networkd.conf.d/10-vendor.conf": "ManageForeignRoutes=yes",
            ]) { $1 }, true
        ),
        (
            running.merging([
                "usr/lib/systemd/networkd.conf.d/10-vendor.conf": "ManageForeignRoutes=yes",
                "etc/systemd/networkd.conf.d/10-vendor.conf": "ManageForeignRoutes=false",
            ]) { $1 }, false
        ),
    ])
    func `the last setting of a running networkd counts`(_ files: [String: String], removesRoutes: Bool) throws {
        let root = FileManager.default.temporaryDirectory.appending(path: UUID().uuidString)
        defer { try? FileManager.default.removeItem(at: root) }
        for (path, text) in files {
            let file = root.appending(path: path)
            try FileManager.default.createDirectory(
                at: file.deletingLastPathComponent(), withIntermediateDirectories: true)
            try text.write(to: file, atomically: false, encoding: .utf8)
        }
        #expect(NetworkdSettings.removesForeignRoutes(root: root.path) == removesRoutes)
    }
}
