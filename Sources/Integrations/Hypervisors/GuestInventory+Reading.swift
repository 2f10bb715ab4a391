// SPDX-License-Identifier: Apache-2.0
import Client
import Fields
import FoundationEssentials
import Glibc
import Linux

extension GuestInventory {
    private static let sockets: [(GuestNIC.Source, [String])] = [
        (.incus, ["/run/incus/unix.socket", "/var/lib/incus/unix.socket"]),
        (.lxd, ["/var/snap/lxd/common/lxd/unix.socket", "/var/lib/lxd/unix.socket"]),
    ]

    /// Asks every hypervisor that this host has.
    ///
    /// - Parameter thread: reads the files. `/etc/pve` is a FUSE file system, and may block.
    package static func read(host: String, on thread: SerialThread) async throws -> GuestInventory {
        var inventory = try await thread.run {
            var (inventory, members) = (GuestInventory(), Set<String>())
            inventory.add(.proxmox, Result { try proxmox(host: host, &members) })
            inventory.proxmoxMembers = members
            inventory.add(.libvirt, Result { try libvirt() })
            return inventory
        }
        for (source, paths) in sockets {
            guard let socket = paths.first(where: { access($0, W_OK) == 0 }),
                try await thread.run({ isDaemonRunning(source) })
            else { continue }
            do {
                let (instances, server) = try await incus(at: socket)
                inventory.add(instances: instances, of: source, on: server)
            } catch { inventory.add(source, .failure(error)) }
        }
        return inventory
    }

    /// - Parameter server: this host's name in the Incus cluster.
    package mutating func add(instances: [Value], of source: GuestNIC.Source, on server: String) {
        nics += instances.flatMap { GuestNIC.incus($0, source: source, server: server) }
        if let broken = instances.first(where: GuestNIC.isUnreadable) {
            failures[source] = "it can't load instance \((broken["name"]?.text ?? "").prefix(64))"
        } else {
            complete.insert(source)
        }
    }

    private mutating func add(_ source: GuestNIC.Source, _ result: Result<[GuestNIC]?, any Error>) {
        do {
            guard let found = try result.get() else { return }
            nics += found
            complete.insert(source)
        } catch { failures[source] = error is ClientError ? "its socket isn't responding" : "\(error)" }
    }

    /// The guests of all nodes: during a migration the file is still in the source's directory.
    private static func proxmox(host: String, _ members: inout Set<String>) throws -> [GuestNIC]? {
        guard let nodes = try entries(of: "/etc/pve/nodes") else { return nil }
        let words = try text(of: "/etc/pve/corosync.conf")?.split(whereSeparator: \.isWhitespace) ?? []
        let cluster = words.drop { $0 != "cluster_name:" }.dropFirst().first.map(String.init) ?? host
        if !words.isEmpty { members = Set(nodes + [host]) }
        var nics: [GuestNIC] = []
        for directory in nodes.flatMap({ node in ["qemu-server", "lxc"].map { "/etc/pve/nodes/\(node)/\($0)" } }) {
            for file in try entries(of: directory) ?? [] where file.hasSuffix(".conf") {
                guard let vmid = Int(file.dropLast(5)), let text = try text(of: "\(directory)/\(file)") else {
                    continue
                }
                nics += GuestNIC.proxmox(text, vmid: vmid, cluster: cluster)
            }
        }
        return nics
    }

    /// From files, because libvirtd locks a domain while it starts or migrates.
    private static func libvirt() throws -> [GuestNIC]? {
        var nics: [GuestNIC]?
        for directory in ["/run/libvirt/qemu", "/etc/libvirt/qemu"] {
            guard let files = try entries(of: directory) else { continue }
            let texts = try files.filter { $0.hasSuffix(".xml") }.compactMap { try text(of: "\(directory)/\($0)") }
            nics =
                (nics ?? [])
                + texts.flatMap { GuestNIC.libvirt($0) { $0 > 0 && access("/proc/\($0)", F_OK) == 0 } ?? [] }
        }
        return nics
    }

    /// Connecting to the socket would make systemd start a daemon that the operator has stopped.
    private static func isDaemonRunning(_ source: GuestNIC.Source) -> Bool {
        let name = source == .incus ? "incusd" : "lxd"
        return RunningProcess.all.contains { process in
            // The same program also runs as helpers, which have a subcommand or another title.
            guard process.name == name, case let command = process.command else { return false }
            return command.first?.hasSuffix(name) == true && command.dropFirst().first?.hasPrefix("-") != false
        }
    }

    private static func incus(at socket: String) async throws -> (instances: [Value], server: String) {
        let client = APIClient(.socket(socket), timeoutSeconds: 3)
        let response = try await client.call(
            "GET", "/1.0/instances", query: [("recursion", "1"), ("all-projects", "true")])
        let instances = try Value(json: response.body)["metadata"]?.items ?? []
        var server = ""
        if instances.contains(where: { $0["location"] != "none" }) {
            server =
                try Value(json: await client.call("GET", "/1.0").body)["metadata"]?["environment"]?["server_name"]?.text
                ?? ""
        }
        return (instances, server)
    }

    /// `nil` if there is no such directory for this user, as in a lab.
    private static func entries(of directory: String) throws -> [String]? {
        if access(directory, R_OK) < 0, [ENOENT, ENOTDIR, EACCES].contains(errno) { return nil }
        return try FileManager.default.contentsOfDirectory(atPath: directory)
    }

    /// `nil` if the file is gone. Other errors must not make a guest look deleted.
    private static func text(of file: String) throws -> String? {
        do { return String(decoding: try Data(contentsOf: URL(filePath: file)), as: UTF8.self) } catch {
            if access(file, R_OK) < 0, [ENOENT, EACCES].contains(errno) { return nil }
            throw error
        }
    }
}
