// SPDX-License-Identifier: Apache-2.0
import Consensus
import Store
import Topology
import Wire

/// New addresses for hosts, as an operator gives them to a stopped node.
///
/// They are only noted in the node's identity, by one atomic write. The running node has the cluster store them.
package struct Renumbering: Sendable, Equatable {
    /// Addresses for nodes and clients, by host. Tunnel addresses that were the same follow.
    package var addresses: [String: IPAddress]
    /// Tunnel addresses by host and zone.
    package var tunnels: [String: [String: IPAddress]]

    package init(addresses: [String: IPAddress], tunnels: [String: [String: IPAddress]] = [:]) {
        self.addresses = addresses
        self.tunnels = tunnels
    }

    /// The changes of all hosts, by name.
    ///
    /// - Parameter pending: changes of an earlier call that the cluster hasn't stored. They stay unless replaced.
    package func changes(
        to recorded: AddressBook, after pending: [String: HostAddresses]
    ) throws(NodeError) -> [String: HostAddresses] {
        var changes = pending
        for name in Set(addresses.keys).union(tunnels.keys).sorted() {
            guard let known = recorded.hosts[name], !known.peer.isEmpty else {
                let names = recorded.hosts.filter { !$0.value.peer.isEmpty }.keys.sorted().joined(separator: ", ")
                throw NodeError(
                    "\(name): this host knows no such node, only \(names)",
                    "correct the name; leave out a node that joined while this host was off")
            }
            var change = pending[name] ?? HostAddresses(peer: known.peer, api: known.api)
            if let address = addresses[name] { Self.move(&change, of: known, to: address) }
            for (zone, address) in tunnels[name] ?? [:] {
                guard known.tunnels[zone] != nil else {
                    throw NodeError(
                        "\(name) has no tunnel address in zone \(zone)",
                        "selvage get hosts shows its zones; a manifest adds one")
                }
                guard known.tunnels[zone].flatMap({ IPAddress($0) })?.family == address.family else {
                    throw NodeError(
                        "\(address) is in a different address family than the tunnels of \(name) in zone \(zone)",
                        "keep the family; a manifest changes it for all hosts at once")
                }
                change.tunnels[zone] = address.description
            }
            changes[name] = change
        }
        let book = recorded.changed(by: changes)
        for name in changes.keys.sorted() {
            guard let collision = book.collision(of: name, since: recorded) else { continue }
            let holder = collision.holder
            throw NodeError(
                "\(name) and \(holder) would both have \(collision.address)",
                recorded.hosts[holder]?.peer == ""
                    ? "choose another address, or first: selvage delete host \(holder)"
                    : "correct it, or specify the new address of \(holder) too")
        }
        return changes
    }

    private static func move(_ change: inout HostAddresses, of known: HostAddresses, to address: IPAddress) {
        func ip(_ text: String) -> IPAddress? { splitAddress(text).flatMap { IPAddress($0.host) } }
        for (zone, recorded) in known.tunnels {
            let pending = change.tunnels[zone]
            let tunnel = IPAddress(pending ?? recorded)
            guard tunnel == ip(change.peer) || pending == nil && tunnel == ip(known.peer) else { continue }
            // All hosts of a zone have one family, so tunnels keep their address when the node goes to the other.
            change.tunnels[zone] = address.family == IPAddress(recorded)?.family ? address.description : nil
        }
        let host = address.family == .ipv6 ? "[\(address)]" : "\(address)"
        change.peer = "\(host):\(splitAddress(change.peer)?.port ?? 0)"
        change.api = "\(host):\(splitAddress(change.api)?.port ?? 0)"
    }
}

extension Founding {
    /// Gives the stopped node of a directory new addresses for itself and for others.
    ///
    /// - Parameters:
    ///   - present: the addresses that the host has now.
    ///   - check: gets the node's addresses that must be on this host, and throws to refuse them.
    package static func renumber(
        _ directory: NodeDirectory, _ renumbering: Renumbering, present: Set<IPAddress>,
        check: (Set<IPAddress>) throws -> Void
    ) throws -> [String: HostAddresses] {
        _ = try directory.identity()
        // The store's lock keeps a node from starting meanwhile. The log stays closed: a stand-in watches it.
        let store = try lockState(directory)
        defer { withExtendedLifetime(store) {} }
        var identity = try directory.identity()
        let state = try store.load()
        var recorded = AddressBook(state)
        if recorded.hosts[identity.name] == nil {
            // The node has never received the cluster's state.
            recorded.hosts[identity.name] = identity.addresses
            recorded.hosts[identity.name]?.tunnels["default"] = identity.tunnelAddress
        }
        let changes = try renumbering.changes(to: recorded, after: identity.changes)
        let book = recorded.changed(by: changes)
        let own = book.hosts[identity.name] ?? identity.addresses
        // An address that stays and never was on this host is that of a NAT.
        let before = recorded.changed(by: identity.changes).hosts[identity.name]?.all ?? []
        let translated = before.filter { identity.localAddresses?.contains($0.description) != true }
        try check(own.all.subtracting(translated))

        identity.peerAddress = own.peer
        identity.apiAddress = own.api
        identity.tunnelAddress = own.tunnels["default"]
        identity.renumbering = changes
        identity.localAddresses = own.all.intersection(present).map(\.description).sorted()
        for node in state.nodes.values where node.id != identity.id {
            if let change = changes[node.name] { identity.peers[node.id.description] = change.peer }
        }
        try directory.write(identity)
        return book.hosts.filter { !$0.value.peer.isEmpty }
    }

    private static func lockState(_ directory: NodeDirectory) throws -> StateStore {
        do { return try StateStore(path: directory.stateFile) } catch {
            guard case StoreError.inUse = error else { throw error }
            throw NodeError("\(directory.path): its node is running", "stop it first: systemctl stop selvage")
        }
    }
}

extension NodeDirectory.Identity {
    /// The node's own addresses, with the tunnel addresses that the cluster hasn't stored yet.
    package var addresses: HostAddresses {
        HostAddresses(peer: peerAddress, api: apiAddress, tunnels: renumbering?[name]?.tunnels ?? [:])
    }

    /// The node's own addresses and the pending changes of others, by host.
    package var changes: [String: HostAddresses] { (renumbering ?? [:]).merging([name: addresses]) { _, own in own } }
}
