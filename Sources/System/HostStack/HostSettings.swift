// SPDX-License-Identifier: Apache-2.0
import FoundationEssentials
import Linux
import Netlink
import Wire

/// Settings of the whole host that the node turns on: forwarding, promiscuous NICs and FDB entries. A file notes which
/// were off before.
struct HostSettings {
    /// Must end with a boot, as the settings do.
    private let file: String
    /// Names of sysctls and of NICs, and `fdb INDEX MAC`.
    private var turnedOn: Set<String>

    init(file: String) {
        self.file = file
        turnedOn = Set((Files.text(of: file) ?? "").split(separator: "\n").map(String.init))
    }

    private static func forwarding(_ family: AddressFamily) -> String { "net/\(family)/conf/all/forwarding" }

    var areUntouched: Bool { turnedOn.isEmpty }
    /// The kernel takes any value but 0 as "on". Docker, libvirt and operators write 1 when they need forwarding, so with this
    /// value the node notices them. And Docker closes `FORWARD` only if it didn't find a 1.
    private static let ownValue = "2"

    private static func ownNote(_ family: AddressFamily) -> String { "\(forwarding(family))=\(ownValue)" }

    func owner(_ family: AddressFamily) -> HostState.ForwardingOwner? {
        switch sysctlValue(Self.forwarding(family)) {
        case nil, "0": nil
        case Self.ownValue where turnedOn.contains(Self.ownNote(family)): .node
        default: turnedOn.contains(Self.forwarding(family)) ? .shared : .others
        }
    }

    /// See ``HostState/forwardingLinks``.
    func forwardingLinks(_ state: HostState) -> Set<String> {
        guard owner(.ipv4) ?? .node == .node else { return [] }
        return Set(
            state.addresses.keys.filter {
                !$0.hasPrefix("sel-") && sysctlValue("net/ipv4/conf/\($0)/forwarding") == "1"
            })
    }

    /// See ``HostState/nonForwardingExits``.
    func nonForwardingExits(_ state: HostState) -> Set<String> {
        sysctlValue(Self.forwarding(.ipv4)) == "1"
            ? state.exits[.ipv4, default: []].filter { sysctlValue("net/ipv4/conf/\($0)/forwarding") != "1" } : []
    }

    /// Turns off the forwarding that nobody needs any more. Call it before the rules that restrict it are removed.
    mutating func release(_ network: HostNetwork, _ state: HostState) {
        for link in state.nonForwardingExits where !network.forwarding.contains(.ipv4) {
            setSysctl("net/ipv4/conf/\(link)/forwarding", "0")
        }
        for family in [AddressFamily.ipv4, .ipv6] where !network.forwarding.contains(family) {
            if owner(family) == .node { setForwarding(family, "0", state) }
            if turnedOn.remove(Self.ownNote(family)) != nil { save() }
        }
    }

    /// The kernel copies the value to all links, so their own settings are written again.
    private func setForwarding(_ family: AddressFamily, _ value: String, _ state: HostState) {
        setSysctl(Self.forwarding(family), value)
        // It also starts to accept redirects, which the operator may have turned off.
        if family == .ipv4 { setSysctl("net/ipv4/conf/all/accept_redirects", "0") }
        for link in state.forwardingLinks where family == .ipv4 { setSysctl("net/ipv4/conf/\(link)/forwarding", "1") }
    }

    mutating func apply(_ network: HostNetwork, _ state: HostState, _ route: RouteNetlink) throws {
        let before = turnedOn
        defer { if turnedOn != before { save() } }
        for family in network.forwarding { try forward(family, state) }
        // Most of these exist only in the first network namespace.
        for (name, least) in network.minimums where sysctlValue(name).flatMap({ Int($0) }) ?? least < least {
            setSysctl(name, "\(least)")
        }
        for link in state.links {
            let isWanted = network.promiscuous.contains(link.name)
            guard isWanted ? !link.has(.promiscuous) : turnedOn.contains(link.name) else { continue }
            try route.setFlag(RouteNetlink.Link.Flag.promiscuous.rawValue, isWanted, of: link.name)
            if isWanted { turnedOn.insert(link.name) } else { turnedOn.remove(link.name) }
        }
        try writeLocalMACs(network.localMACs, route)
    }

    private mutating func writeLocalMACs(_ wanted: [Int32: Set<MACAddress>], _ route: RouteNetlink) throws {
        var missing = wanted
        for note in turnedOn where note.hasPrefix("fdb ") {
            let words = note.split(separator: " ")
            guard words.count == 3, let bridge = Int32(words[1]), let mac = MACAddress(String(words[2])),
                missing[bridge]?.remove(mac) == nil
            else { continue }
            try route.setLocalEntry(mac, isPresent: false, onBridge: bridge)
            turnedOn.remove(note)
        }
        for (bridge, macs) in missing {
            for mac in macs {
                try route.setLocalEntry(mac, isPresent: true, onBridge: bridge)
                turnedOn.insert("fdb \(bridge) \(mac)")
            }
        }
    }

    private mutating func forward(_ family: AddressFamily, _ state: HostState) throws {
        let name = Self.forwarding(family)
        if family == .ipv6, owner(family) != .others {
            // A host that forwards ignores router advertisements, and drops the default routes that they gave it.
            let nics = state.links.filter { $0.isNIC || $0.kind == "bridge" }.map(\.name)
            for nic in Set(state.exits.values.joined()).union(nics)
            where sysctlValue("net/ipv6/conf/\(nic)/accept_ra") == "1" {
                setSysctl("net/ipv6/conf/\(nic)/accept_ra", "2")
            }
        }
        if owner(family) == nil {
            // Otherwise it was turned off after the survey, and the rules that restrict it are missing.
            guard state.forwarding[family] != .others else { return }
            turnedOn.remove(name)
            turnedOn.insert(Self.ownNote(family))
            save()
            setForwarding(family, Self.ownValue, state)
            if owner(family) == nil {
                setSysctl(name, "1")
                turnedOn.insert(name)
            }
            if owner(family) == nil { throw Explanation("/proc/sys/\(name) can't be set") }
        }
        // IPv4 asks the link that a packet arrives by.
        for nic in state.exits[.ipv4] ?? []
        where family == .ipv4 && sysctlValue("net/ipv4/conf/\(nic)/forwarding") == "0" {
            setSysctl("net/ipv4/conf/\(nic)/forwarding", Self.ownValue)
        }
    }

    private func save() {
        DroppedErrors.attempt("after a restart, the node will treat this host as a router") {
            try turnedOn.joined(separator: "\n").write(toFile: file, atomically: false, encoding: .utf8)
        }
    }
}
