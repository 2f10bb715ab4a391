// SPDX-License-Identifier: Apache-2.0
import Fields
import Wire

/// Reads the NICs from each hypervisor's description of a guest.
extension GuestNIC {
    /// A file in `/etc/pve/nodes/NODE/qemu-server` or `lxc`.
    ///
    /// Proxmox gives a deleted guest's VMID to the next guest, and has no other id for containers, so the MAC is part of the identity.
    package static func proxmox(_ configuration: String, vmid: Int, cluster: String) -> [GuestNIC] {
        var name: String?
        var found: [GuestNIC] = []
        var slots: Set<String> = []
        var isInForce = true
        var hasCloudInit = false
        // The static addresses of each NIC, from its own line or from cloud-init's.
        var addresses: [String: [IPAddress]] = [:]
        var numbers: [UInt8] = []
        for line in configuration.split(whereSeparator: \.isNewline) {
            // A NIC is still pending while it is hot-plugged. The other sections are snapshots.
            if line.first == "[" { isInForce = ["[pending]", "[pve:pending]"].contains(line.lowercased()) }
            let parts = line.split(separator: ":", maxSplits: 1).map { $0.filter { !$0.isWhitespace } }
            guard isInForce, parts.count == 2 else { continue }
            if parts[0] == "name" || parts[0] == "hostname" { name = name ?? parts[1] }
            let options = parts[1].split(separator: ",").map { $0.split(separator: "=", maxSplits: 1).map(String.init) }
                .filter { $0.count == 2 }
            if parts[1].contains("cloudinit"), parts[1].contains("media=cdrom") { hasCloudInit = true }
            addresses[parts[0]] =
                addresses[parts[0]]
                ?? options.filter { ["ip", "ip6"].contains($0[0]) }.compactMap {
                    IPAddress(String($0[1].prefix { $0 != "/" }))
                }
            guard parts[0].hasPrefix("net"), let number = UInt8(parts[0].dropFirst(3)) else { continue }
            // A VM has its MAC under the name of the NIC model.
            guard let bridge = options.first(where: { $0[0] == "bridge" })?[1],
                let mac = options.compactMap({ MACAddress($0[1]) }).first,
                slots.insert("\(number) \(bridge)").inserted
            else { continue }
            let interfaces = ["tap\(vmid)i\(number)", "veth\(vmid)i\(number)", "fwpr\(vmid)p\(number)"]
            numbers.append(number)
            found.append(
                GuestNIC(
                    .proxmox, id: "proxmox \(cluster) \(vmid) net\(number) \(mac)", name: nil, mac: mac, bridge: bridge,
                    interfaces: interfaces))
        }
        return zip(found, numbers).map { unnamed, number in
            var nic = GuestNIC(
                .proxmox, id: unnamed.id, name: name ?? "vm\(vmid)", mac: unnamed.mac, bridge: unnamed.bridge,
                interfaces: unnamed.interfaces)
            nic.addresses = addresses[hasCloudInit ? "ipconfig\(number)" : "net\(number)"] ?? []
            return nic
        }
    }

    /// Incus lists an instance that it can't load without its configuration. Such an instance still has its NICs.
    package static func isUnreadable(incus instance: Value) -> Bool {
        instance["config"]?.members.isEmpty != false
    }

    /// An instance of `GET /1.0/instances?recursion=1`. Users of restricted projects can't set the `volatile` keys that identify it.
    ///
    /// - Parameter server: this host's name in the Incus cluster.
    package static func incus(_ instance: Value, source: Source, server: String) -> [GuestNIC] {
        guard let configuration = instance["config"], let uuid = configuration["volatile.uuid"]?.text else { return [] }
        let isRemote = ![nil, "", "none", server].contains(instance["location"]?.text)
        let migrates = instance["expanded_config"]?["migration.stateful"]?.text != nil
        return (instance["expanded_devices"]?.members ?? []).filter { $0.value["type"] == "nic" }.map { device in
            func setting(_ key: String) -> String? {
                (device.value[key] ?? configuration["volatile.\(device.key).\(key)"])?.text
            }
            // Only a running instance has this key. A stopped one must not claim a name that another uses.
            let interface = configuration["volatile.\(device.key).host_name"]?.text
            var nic = GuestNIC(
                source, id: "\(source) \(instance["project"]?.text ?? "default") \(uuid) \(device.key)",
                name: instance["name"]?.text,
                mac: setting("hwaddr").flatMap { MACAddress($0) }, bridge: device.value["parent"]?.text,
                interfaces: isRemote && !migrates ? [] : [interface].compactMap(\.self))
            nic.isRemote = isRemote
            return nic
        }
    }

    /// A domain's definition, or the status file of a running one. `nil` if it is neither.
    ///
    /// - Parameter isAlive: a crashed QEMU leaves its status file, and another guest may have its tap's name by now.
    package static func libvirt(_ xml: String, isAlive: (_ process: Int32) -> Bool) -> [GuestNIC]? {
        guard let root = XMLTree(xml), let domain = root.name == "domain" ? root : root["domain"],
            let uuid = domain["uuid"]?.text
        else { return nil }
        let isRunning = root.name == "domstatus" && root.attributes["pid"].flatMap { Int32($0) }.map(isAlive) == true
        return (domain["devices"]?.children ?? []).filter { $0.name == "interface" }.compactMap { interface in
            guard let mac = interface["mac"]?.attributes["address"].flatMap({ MACAddress($0) }) else { return nil }
            return GuestNIC(
                .libvirt, id: "libvirt \(uuid) \(mac)", name: domain["name"]?.text, mac: mac,
                bridge: (interface["actual"] ?? interface)["source"]?.attributes["bridge"],
                interfaces: isRunning ? [interface["target"]?.attributes["dev"]].compactMap(\.self) : [])
        }
    }
}
