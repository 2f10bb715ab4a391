// SPDX-License-Identifier: Apache-2.0
import Fields
import HostStack
import Topology
import Wire

/// A guest's NIC as its hypervisor describes it. Nothing here comes from the guest's frames.
package struct GuestNIC: Sendable, Equatable {
    /// The raw values are the owners of the ports.
    package enum Source: String, Sendable, CaseIterable {
        case proxmox, incus, lxd, libvirt
        /// No hypervisor describes the interface. Its port lasts as long as it does.
        case unidentified = "host-bridge"
    }

    package var source: Source
    /// The same after a restart or migration, and never that of another guest.
    package var id: String
    /// As a DNS label.
    package var name: String?
    package var mac: MACAddress?
    /// The Linux bridge; `nil` if the hypervisor chooses it when the guest starts.
    package var bridge: String?
    /// The names that its interface may have on this host.
    package var interfaces: [String] = []
    /// Whether the guest belongs to another host, and would only be here by migration.
    package var isRemote = false
    /// Static addresses that the hypervisor configures in the guest.
    package var addresses: [IPAddress] = []

    package init(_ source: Source, id: String, name: String?, mac: MACAddress?, bridge: String?, interfaces: [String]) {
        (self.source, self.bridge, self.interfaces) = (source, bridge, interfaces)
        self.id = String(
            decoding: id.utf8.prefix(256).map { (32..<127).contains($0) ? $0 : UInt8(ascii: "?") }, as: UTF8.self)
        self.mac = mac.flatMap { $0.isGroup || $0 == .zero ? nil : $0 }
        let label = (name ?? "").lowercased().prefix { $0 != "." }.prefix(63).map { isValidName("a\($0)") ? $0 : "-" }
        let trimmed = String(label.drop { !isValidName("\($0)") })
        self.name = trimmed.isEmpty ? nil : trimmed
    }

    package func mayBe(on linuxBridge: String?) -> Bool {
        linuxBridge != nil && (bridge == nil || bridge == linuxBridge)
    }
}

/// The guests of this host's hypervisors, running or not.
package struct GuestInventory: Sendable {
    package var nics: [GuestNIC] = []
    /// The hypervisors whose guests are all listed. Only for these does a missing guest count as deleted.
    package var complete: Set<GuestNIC.Source> = []
    /// Errors of hypervisors that run but can't be read.
    package var failures: [GuestNIC.Source: String] = [:]

    /// The hosts of the Proxmox cluster; empty for a standalone host.
    package var proxmoxMembers: Set<String> = []

    package init() {}

    /// Adds what the existing ports of guests tell.
    package func completed(by ports: [Port], on host: String) -> GuestInventory {
        var inventory = self
        var standaloneIDs: [[Substring]: String] = [:]
        for port in ports {
            guard let guest = port.guest, let source = port.owner.flatMap(GuestNIC.Source.init), source != .unidentified
            else { continue }
            if guest.host == host, !complete.contains(source), failures[source] == nil {
                inventory.failures[source] = "it isn't running"
            }
            let words = guest.id.split(separator: " ")
            if source == .proxmox, words.count > 2, proxmoxMembers.contains(String(words[1])) {
                standaloneIDs[Array(words[2...])] = guest.id
            }
        }
        // Guests keep their ports when their standalone host forms a cluster.
        for (index, nic) in nics.enumerated() where nic.source == .proxmox && !standaloneIDs.isEmpty {
            inventory.nics[index].id = standaloneIDs[Array(nic.id.split(separator: " ").dropFirst(2))] ?? nic.id
        }
        return inventory
    }
}

/// A guest's interface in a host bridge.
package struct BridgeMember: Sendable, Hashable {
    package var bridge: String
    package var name: String
    package var index: Int32

    package init(bridge: String, name: String, index: Int32) {
        (self.bridge, self.name, self.index) = (bridge, name, index)
    }
}

/// An interface whose identity is settled.
package struct PluggedNIC: Sendable, Equatable {
    package var member: BridgeMember
    package var nic: GuestNIC

    package var relay: GuestRelay {
        GuestRelay(suffix: shortHash("\(member.bridge) \(nic.id)", 10), guestIndex: member.index)
    }
}
