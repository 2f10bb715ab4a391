// SPDX-License-Identifier: Apache-2.0
import HostStack
import Topology

/// Decides whose interfaces are in this host's bridges, and when to ask the hypervisors. Pure: callers pass the time in seconds.
package struct GuestTracker: Sendable {
    /// Hypervisors record an interface shortly after they plug it in. After this time it counts as unidentified.
    package static let identificationSeconds = 5.0
    private static let pollSeconds = 0.1...30.0

    /// Differs after a reboot, when interface indices start again.
    private let hostMark: String
    private var firstSeen: [BridgeMember: Double] = [:]
    private var identities: [BridgeMember: GuestNIC] = [:]
    private var lastChange = 0.0
    package private(set) var inventory = GuestInventory()
    private(set) var lastPoll = 0.0
    package private(set) var nextPoll = 0.0

    package init(hostMark: String) { self.hostMark = hostMark }

    /// In the order of their indices. Of two interfaces with one identity, as after `incus copy --refresh`, the older counts.
    package var plugged: [PluggedNIC] {
        var names: Set<String> = []
        return identities.map { PluggedNIC(member: $0, nic: $1) }.sorted { $0.member.index < $1.member.index }.filter {
            names.insert($0.relay.boundName).inserted
        }
    }

    /// The interfaces that have waited too long for an identity of their own.
    package func overdue(now: Double) -> [BridgeMember] {
        let settled = Set(plugged.map(\.member))
        return firstSeen.filter { !settled.contains($0.key) && now >= $0.value + 2 * Self.identificationSeconds }.map(
            \.key)
    }

    /// - Parameter relayedPort: the port that an interface is relayed to already. So a restarted node needs no hypervisor.
    package mutating func see(_ members: Set<BridgeMember>, now: Double, relayedPort: (BridgeMember) -> Port?) {
        if members == Set(firstSeen.keys) { return }
        firstSeen = firstSeen.filter { members.contains($0.key) }
        identities = identities.filter { members.contains($0.key) }
        for member in members where firstSeen[member] == nil {
            firstSeen[member] = now
            guard let port = relayedPort(member), let guest = port.guest,
                let source = port.owner.flatMap(GuestNIC.Source.init)
            else { continue }
            identities[member] = GuestNIC(
                source, id: guest.id, name: guest.name, mac: source == .unidentified ? nil : port.mac,
                bridge: member.bridge, interfaces: [])
        }
        (lastChange, nextPoll) = (now, now)
    }

    /// - Parameter inventory: read after the last ``see(_:now:relayedPort:)``. An older one may describe a former `vnet0`.
    package mutating func identify(by inventory: GuestInventory, now: Double) {
        (self.inventory, lastPoll) = (inventory, now)
        let claims = Dictionary(
            grouping: inventory.nics.flatMap { nic in nic.interfaces.map { (name: $0, nic: nic) } }, by: \.name)
        for (member, since) in firstSeen {
            var candidates = (claims[member.name] ?? []).map(\.nic).filter { $0.mayBe(on: member.bridge) }
            if candidates.contains(where: { !$0.isRemote }) { candidates.removeAll(where: \.isRemote) }
            if Set(candidates.map(\.id)).count == 1 {
                identities[member] = candidates[0]
            } else if identities[member] == nil, candidates.isEmpty, inventory.failures.isEmpty,
                inventory.complete.isEmpty || now >= since + Self.identificationSeconds
            {
                // Not while a hypervisor is unreadable: the guest's own port may have stricter groups than a new one.
                identities[member] = GuestNIC(
                    .unidentified, id: "link \(hostMark) \(member.index)", name: nil, mac: nil, bridge: member.bridge,
                    interfaces: [])
            }
        }
        // Often after a change, when guests are started and deleted, and then less and less.
        let pause = (now - lastChange) / (identities.count < firstSeen.count ? 8 : 1)
        nextPoll = now + min(max(pause, Self.pollSeconds.lowerBound), Self.pollSeconds.upperBound)
    }
}
