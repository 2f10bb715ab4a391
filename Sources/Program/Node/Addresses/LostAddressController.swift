// SPDX-License-Identifier: Apache-2.0
import Controllers
import Datapath
import Founding
import Linux
import Netlink
import Store
import Topology
import Wire

/// Finds the addresses that a node needs and that its host has lost.
///
/// An address that the host never had isn't lost: it is that of a NAT in front of the host.
struct LostAddresses {
    /// The needed addresses that the host has had, in this run or an earlier one.
    private(set) var local: Set<IPAddress>
    /// Those of them that are missing, each since a time in monotonic nanoseconds.
    private(set) var missing: [IPAddress: UInt64] = [:]

    /// Network managers remove an address for a moment when they reconfigure its interface.
    static let graceNanoseconds: UInt64 = 2_000_000_000

    init(local: Set<IPAddress>) { self.local = local }

    /// Returns the lost addresses, in order.
    mutating func update(needed: Set<IPAddress>, present: Set<IPAddress>, now: UInt64) -> [IPAddress] {
        local = local.union(present).intersection(needed)
        missing = Dictionary(uniqueKeysWithValues: local.subtracting(present).map { ($0, missing[$0] ?? now) })
        return missing.filter { now - $0.value >= Self.graceNanoseconds }.keys.sorted()
    }
}

/// Raises an alarm while the host lacks an address of its node or of its tunnels.
struct LostAddressController: NodeService, Reconciler {
    let name: String
    let replica: Replica
    let file: IdentityFile
    let hostThread: SerialThread
    var lost: LostAddresses?
    var checked: Set<IPAddress> = []

    var controllers: [Controller] {
        [
            Controller("lost-addresses", on: [.linksChanged], every: .seconds(1), reconciler: self).with(
                cooldown: .fixed(.milliseconds(500)))
        ]
    }

    mutating func reconcile(_ pass: inout Pass) async throws {
        file.save()
        var lost = lost ?? LostAddresses(local: Set((file.current.localAddresses ?? []).compactMap { IPAddress($0) }))
        let needed = self.needed
        // No event reports changes of IPv6 addresses.
        let mustPoll = !lost.missing.isEmpty || needed.contains { $0.family == .ipv6 }
        guard pass.isTriggered || mustPoll || needed != checked else { return }
        let present = try await hostThread.run { Set(try RouteNetlink().addresses(of: LinkCache.links()).map(\.own)) }
        report(lost.update(needed: needed, present: present, now: monotonicNanoseconds()))
        file.edit { $0.localAddresses = lost.local.map(\.description).sorted() }
        (self.lost, checked) = (lost, needed)
    }

    private var needed: Set<IPAddress> {
        let own = file.current.addresses
        let tunnels = replica.withState { $0.topology.hosts[name]?.tunnelAddresses }
        return own.all.union((tunnels ?? [:]).filter { own.tunnels[$0.key] == nil }.values)
    }

    private func report(_ gone: [IPAddress]) {
        if gone.isEmpty { return replica.alarms.clear(.address) }
        let ofNode = HostAddresses(peer: file.current.peerAddress, api: file.current.apiAddress).all
        let zones = replica.withState { $0.topology.hosts[name]?.tunnelAddresses } ?? [:]
        let tunnels = zones.filter { gone.contains($0.value) && !ofNode.contains($0.value) }.keys.sorted()
        let arguments =
            (ofNode.isDisjoint(with: gone) ? [] : ["\(name)=ADDRESS"])
            + tunnels.map { "--tunnel \(name)/\($0)=ADDRESS" }
        replica.alarms.raise(
            Alarm(
                .address, "\(name) no longer has its address \(gone.map(\.description).joined(separator: " and "))",
                remedy:
                    "unless the cluster detects the new address within 30 s, restore the old one; or stop the "
                    + "node and run selvage cluster renumber "
                    + "\(arguments.joined(separator: " ")), listing every host whose address changed"))
    }
}
