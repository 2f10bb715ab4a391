// SPDX-License-Identifier: Apache-2.0
import FoundationEssentials
import Linux
import Netlink
import Wire

/// Settings of the whole host that the node turns on: forwarding, and promiscuous NICs. A file notes which were off before.
struct HostSettings {
    /// Must end with a boot, as the settings do.
    private let file: String
    /// Names of sysctls and of NICs.
    private var turnedOn: Set<String>

    init(file: String) {
        self.file = file
        turnedOn = Set((shortText(of: file) ?? "").split(separator: "\n").map(String.init))
    }

    private static func forwarding(_ family: AddressFamily) -> String { "net/\(family)/conf/all/forwarding" }

    var areUntouched: Bool { turnedOn.isEmpty }
    func forwards(_ family: AddressFamily) -> Bool { sysctlValue(Self.forwarding(family)) == "1" }
    func isRouter(_ family: AddressFamily) -> Bool { !turnedOn.contains(Self.forwarding(family)) && forwards(family) }

    /// Forwarding is never turned off again: a runtime that found it on relies on it.
    mutating func apply(_ network: HostNetwork, _ state: HostState, _ route: RouteNetlink) throws {
        let before = turnedOn
        defer { if turnedOn != before { save() } }
        for family in network.forwarding { try forward(family, state) }
        for link in state.links {
            let isWanted = network.promiscuous.contains(link.name)
            guard isWanted ? !link.has(.promiscuous) : turnedOn.contains(link.name) else { continue }
            try route.setFlag(RouteNetlink.Link.Flag.promiscuous.rawValue, isWanted, of: link.name)
            if isWanted { turnedOn.insert(link.name) } else { turnedOn.remove(link.name) }
        }
    }

    private mutating func forward(_ family: AddressFamily, _ state: HostState) throws {
        let name = Self.forwarding(family)
        if family == .ipv6, !isRouter(family) {
            // A host that forwards ignores router advertisements, and drops the default routes that they gave it.
            let nics = state.links.filter { $0.isNIC || $0.kind == "bridge" }.map(\.name)
            for nic in Set(state.exits.values.joined()).union(nics)
            where sysctlValue("net/ipv6/conf/\(nic)/accept_ra") == "1" {
                setSysctl("net/ipv6/conf/\(nic)/accept_ra", "2")
            }
        }
        if sysctlValue(name) != "1" {
            setSysctl(name, "1")
            if sysctlValue(name) != "1" { throw HostTool.Failure(description: "/proc/sys/\(name) can't be set to 1") }
            turnedOn.insert(name)
        }
        // IPv4 asks the link that a packet arrives by.
        for nic in state.exits[.ipv4] ?? []
        where family == .ipv4 && sysctlValue("net/ipv4/conf/\(nic)/forwarding") == "0" {
            setSysctl("net/ipv4/conf/\(nic)/forwarding", "1")
        }
    }

    private func save() {
        DroppedErrors.attempt("the next node takes this host for a router") {
            try turnedOn.joined(separator: "\n").write(toFile: file, atomically: false, encoding: .utf8)
        }
    }
}
