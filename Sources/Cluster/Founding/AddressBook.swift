// SPDX-License-Identifier: Apache-2.0
import Store
import Topology
import Wire

/// The addresses of one host, or a change of them.
package struct HostAddresses: Codable, Sendable, Equatable {
    /// Address for other nodes, `address:port`. Empty for a host without a node.
    package var peer: String
    /// Address for API clients, `address:port`. Empty for a host without a node.
    package var api: String
    /// Tunnel addresses by zone. A change lists only the zones that it sets.
    package var tunnels: [String: String]

    package init(peer: String, api: String, tunnels: [String: String] = [:]) {
        self.peer = peer
        self.api = api
        self.tunnels = tunnels
    }

    /// These addresses after a change. A change doesn't add a host to a zone.
    package func changed(by change: HostAddresses) -> HostAddresses {
        let known = change.tunnels.filter { tunnels[$0.key] != nil }
        return HostAddresses(peer: change.peer, api: change.api, tunnels: tunnels.merging(known) { _, new in new })
    }

    /// All its IP addresses. Host names are left out.
    package var all: Set<IPAddress> {
        Set(([peer, api].compactMap { splitAddress($0)?.host } + tunnels.values).compactMap { IPAddress($0) })
    }

    /// Whether the cluster can store it as a node's addresses.
    package var isValid: Bool {
        splitAddress(peer) != nil && splitAddress(api) != nil && tunnels.values.allSatisfy { IPAddress($0) != nil }
    }

    /// The texts that no other host may have. Nodes may share an IP address if their ports differ.
    fileprivate var exclusive: Set<String> { Set([peer, api] + tunnels.values).subtracting([""]) }
}

/// The addresses of all hosts of a cluster. It decides which new addresses can be stored together.
package struct AddressBook: Sendable, Equatable {
    /// By name of the host.
    package var hosts: [String: HostAddresses]

    /// An address that a host should get, but another one has.
    package struct Collision: Sendable, Equatable {
        package var address: String
        package var holder: String
    }

    package init(_ hosts: [String: HostAddresses]) { self.hosts = hosts }

    package init(_ state: ClusterState) {
        hosts = state.topology.hosts.mapValues {
            HostAddresses(peer: "", api: "", tunnels: $0.tunnelAddresses.mapValues(\.description))
        }
        for node in state.nodes.values {
            let tunnels = hosts[node.name]?.tunnels ?? [:]
            hosts[node.name] = HostAddresses(peer: node.peerAddress, api: node.apiAddress, tunnels: tunnels)
        }
    }

    /// The book after changes. Hosts that it doesn't have are ignored.
    package func changed(by changes: [String: HostAddresses]) -> AddressBook {
        var book = self
        for (name, change) in changes { book.hosts[name] = hosts[name]?.changed(by: change) }
        return book
    }

    /// The first address that a host has here and didn't have in `old`, and that another host has too.
    package func collision(of name: String, since old: AddressBook) -> Collision? {
        let new = (hosts[name]?.exclusive ?? []).subtracting(old.hosts[name]?.exclusive ?? [])
        if new.isEmpty { return nil }
        for (other, addresses) in hosts.sorted(by: { $0.key < $1.key }) where other != name {
            if let address = addresses.exclusive.intersection(new).min() {
                return Collision(address: address, holder: other)
            }
        }
        return nil
    }

    /// Decides the addresses that the cluster stores next.
    ///
    /// Each node speaks for itself, so an address that was mistyped on another host does no harm. There is one
    /// exception: a silent host whose address is needed gets the one that the needing host was given for it.
    ///
    /// - Parameter lists: for each node that answered, the changes that it knows of, by host. Its own is among them.
    /// - Returns: the new book, and the nodes that keep their old addresses because of a collision.
    package func plan(_ lists: [String: [String: HostAddresses]]) -> (book: AddressBook, blocked: [String: Collision]) {
        var blocked: [String: Collision] = [:]
        while true {
            let movers = lists.keys.filter { blocked[$0] == nil }.sorted()
            var book = self
            for name in movers { book = book.changed(by: lists[name]?.filter { $0.key == name } ?? [:]) }
            var failure: (name: String, collision: Collision)?
            for name in movers where failure == nil {
                let silent = lists[name]?.filter { lists[$0.key] == nil } ?? [:]
                failure = book.makeRoom(for: name, moving: silent, since: self).map { (name, $0) }
            }
            guard let failure else { return (book, blocked) }
            blocked[failure.name] = failure.collision
        }
    }

    /// Moves the hosts that are in a host's way, and those in their way. Returns a collision that remains.
    private mutating func makeRoom(
        for name: String, moving changes: [String: HostAddresses], since old: AddressBook
    ) -> Collision? {
        var unused = changes
        var moved = [name]
        while let collision = moved.lazy.compactMap({ [self] in self.collision(of: $0, since: old) }).first {
            guard let change = unused.removeValue(forKey: collision.holder) else { return collision }
            self = changed(by: [collision.holder: change])
            moved.append(collision.holder)
        }
        return nil
    }

    /// The operations that give the nodes of a state the addresses of this book.
    package func nodeOperations(from state: ClusterState) -> [Transaction.Operation] {
        let moving = state.nodes.values.sorted { $0.name < $1.name }.compactMap { node -> NodeRecord? in
            guard let addresses = hosts[node.name] else { return nil }
            var record = node
            record.peerAddress = addresses.peer
            record.apiAddress = addresses.api
            return record == node ? nil : record
        }
        // The log refuses an address that another node has at that step. So all give theirs up first.
        let vacating = moving.map { node in
            var record = node
            record.peerAddress = "\(node.id).invalid:1"
            record.apiAddress = "\(node.id).invalid:2"
            return record
        }
        return (vacating + moving).map(Transaction.Operation.putNode)
    }

    /// The hosts of a topology whose tunnel addresses differ from those of this book, with the book's addresses.
    package func changedHosts(of topology: Topology) -> [Host] {
        topology.hosts.values.sorted { $0.name < $1.name }.compactMap { old in
            guard let tunnels = hosts[old.name]?.tunnels else { return nil }
            var host = old
            host.tunnelAddresses = tunnels.compactMapValues { IPAddress($0) }
            return host == old ? nil : host
        }
    }
}
