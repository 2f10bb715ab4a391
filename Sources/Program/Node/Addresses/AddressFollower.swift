// SPDX-License-Identifier: Apache-2.0
import Consensus
import Controllers
import Founding
import HostStack
import Linux
import Log
import Netlink
import Store
import Topology
import Wire

/// Moves the node when its host gets a new address, as by DHCP or behind NAT.
///
/// Nodes reply over connections of their own, so a reply proves that the advertised address leads here. If none comes for a
/// while, the node advertises the address that the others see. If that works, it does what `selvage cluster renumber` does,
/// and restarts.
struct AddressFollower: NodeService, Reconciler {
    let replica: Replica
    let rpc: PeerClient
    let file: IdentityFile
    let hostThread: SerialThread
    let isEnabled: Bool
    let restart: @Sendable () -> Void
    /// Since when the old address has been silent, monotonic nanoseconds.
    var silentSince: UInt64?
    /// The addresses of the host's other interfaces while the node's own one worked; `nil` until it has.
    var fallbacks: Set<IPAddress>?
    var hasMoved = false

    private static let silenceNanoseconds: UInt64 = 4_000_000_000
    private static let subject = "moved"

    var controllers: [Controller] { [Controller("follow-address", every: .seconds(1), reconciler: self)] }

    mutating func reconcile(_ pass: inout Pass) async throws {
        if hasMoved { return file.isSaved ? restart() : file.save() }
        guard let old = splitAddress(file.current.peerAddress).flatMap({ IPAddress($0.host) }) else { return }
        let observed = try await replica.observedAddresses()
        if fallbacks != nil, observed.isSubset(of: [old]) { return settle() }
        let (move, macs, elsewhere) = try await survey(old: old, observed: observed)
        // Replies may also come by another tunnel zone.
        let isGone = !move.isLocal(old) && file.current.localAddresses?.contains(old.description) == true
        // A clone may have the address too, so other NICs count only once the cluster has replied.
        let isHome = move.isLocal(old) || replica.epoch == 1
        if fallbacks == nil, !isGone,
            await isHome && file.current.hardwareAddresses ?? macs == macs ? true : isReachable()
        {
            file.edit { $0.hardwareAddresses = macs }
            fallbacks = elsewhere
            return
        }
        guard let new = move.candidates.randomElement(), await isGone ? true : !isReachable() else { return settle() }
        let since = silentSince ?? monotonicNanoseconds()
        silentSince = since
        guard monotonicNanoseconds() >= since + Self.silenceNanoseconds else { return }
        var obstacle = move.obstacle(to: new)
        if obstacle == nil { obstacle = await attempt(new) }
        guard let obstacle else { return }
        silentSince = nil
        let name = file.current.name
        replica.alarms.raise(
            Alarm(
                .address, about: Self.subject, "\(name) connects from \(new), not \(old), and \(obstacle)",
                remedy:
                    "if the host has moved, stop its node and run selvage cluster renumber \(name)=\(new)\(move.isLocal(new) ? "" : " --any-address")"
            ))
    }

    private mutating func settle() {
        silentSince = nil
        replica.alarms.clear(.address, about: Self.subject)
    }

    /// Whether any other node replies.
    private func isReachable() async -> Bool {
        let others = replica.withState { Array($0.nodes.keys) }.filter { $0 != replica.id }
        if let one = others.randomElement(), await rpc.ping(one) { return true }
        return await others.concurrentMap { [rpc] in await rpc.ping($0) }.contains(true)
    }

    private func survey(old: IPAddress, observed: Set<IPAddress>) async throws -> (
        AddressMove, macs: [String], elsewhere: Set<IPAddress>
    ) {
        let (links, addresses) = try await hostThread.run {
            let links = try LinkCache.links()
            return (links, try RouteNetlink().addresses(of: links).filter { $0.own.v6?.isLinkLocal != true })
        }
        // A host that is a container has a veth or macvlan for its NIC. Bridges and bonds derive their MACs from files.
        let used = Set(addresses.map(\.link))
        let nics = links.filter {
            $0.kind.isEmpty && $0.has(.up)
                || ["veth", "macvlan"].contains($0.kind) && $0.lower == 0 && used.contains($0.name)
        }
        let macs = Set(nics.compactMap(\.mac).filter { $0 != .zero }.map(\.description)).sorted()
        let (identity, topology) = (file.current, replica.state.topology)
        let tunnels = topology.hosts[identity.name]?.tunnelAddresses ?? [:]
        let move = AddressMove(
            old: old, observed: observed,
            local: addresses.map {
                .init(address: $0.own, network: $0.network, isStable: $0.own.family == .ipv4 || $0.isSteady)
            },
            others: (fallbacks ?? []).union(tunnels.values),
            isEncrypted: tunnels.filter { $0.value == old || $0.key == "default" }.keys.allSatisfy {
                topology.zones[$0]?.carriers == [.esp]
            },
            isEnabled: isEnabled,
            hasKnownNIC: identity.hardwareAddresses.map { $0.isEmpty || 2 * $0.count(where: macs.contains) > $0.count }
                ?? false)
        let home = addresses.first { $0.own == old }?.link
        return (move, macs, Set(addresses.filter { $0.link != home }.map(\.own)))
    }

    /// Returns the reason for a failure.
    private mutating func attempt(_ new: IPAddress) async -> String? {
        let identity = file.current
        guard
            let changes = try? Renumbering(addresses: [identity.name: new]).changes(
                to: AddressBook(replica.state), after: identity.changes),
            let own = changes[identity.name]
        else { return "another host has that address" }
        replica.advertise(own.peer)
        for _ in 0..<2 where !hasMoved { hasMoved = await isReachable() }
        guard hasMoved else {
            replica.advertise(identity.peerAddress)
            return "no node can reach it at \(own.peer)"
        }
        Log.cluster.warning(
            "the host has a new address: restarting the node",
            metadata: ["old": "\(identity.peerAddress)", "new": "\(own.peer)"])
        file.edit {
            ($0.peerAddress, $0.apiAddress, $0.renumbering) = (own.peer, own.api, changes)
            $0.tunnelAddress = own.tunnels["default"] ?? $0.tunnelAddress
        }
        return nil
    }
}
