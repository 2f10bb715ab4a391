// SPDX-License-Identifier: Apache-2.0
import Fabric
import HashTreeCollections
import Topology
import Wire

/// An address that a router's port answers for, and that its neighbors may know by another MAC.
package struct RouterAddress: Sendable, Hashable {
    package var port: PortPath
    package var address: IPAddress
    /// The only port that needs the announcement; `nil`: all in the network do.
    package var cable: PortPath?

    package init(_ address: IPAddress, at port: PortPath, cable: PortPath? = nil) {
        self.port = port
        self.address = address
        self.cable = cable
    }
}

/// The part of a router's port that its neighbors see.
private struct Presence: Equatable {
    var mac: MACAddress
    var attachment: Attachment
    /// VLAN of the bridge's port that it is linked to.
    var vlan: VLANMode?

    /// `nil` if the port answers nobody. A linked router has no cache: it reads MACs from the topology.
    init?(_ path: PortPath, in topology: Topology) {
        guard let port = topology.ports[path], port.kind == .router, port.isEnabled, port.attachment != .none,
            !path.isOutside,
            topology.routers[path.device]?.isEnabled == true
        else { return nil }
        mac = port.mac
        attachment = port.attachment
        guard let link = port.peer else { return }
        guard let peer = topology.ports[link], peer.kind == .bridge, peer.isEnabled,
            topology.bridges[link.device]?.isEnabled == true
        else { return nil }
        vlan = peer.vlan
    }
}

extension Topology {
    /// The addresses that a router's port answers for: its own, and translated ones in its networks.
    fileprivate func answered(at path: PortPath) -> Set<IPAddress> {
        let own = ports[path]?.addresses ?? []
        let translated = routers[path.device]?.translation.answered ?? []
        return translated.filter { address in own.contains { $0.network.contains(address) } }.union(own.map(\.address))
    }
}

/// Announcements of routers' addresses (RFC 5227 section 2.3, RFC 4861 section 7.2.6). Without them, neighbors send to the
/// previous MAC until their entries expire, which takes some routers hours.
extension Fabric {
    /// The addresses to announce after a change. These are the addresses that:
    /// - a port begins to answer for, or answers for with another MAC or in another place,
    /// - a port gave up, if another router of the network has them too,
    /// - become reachable by a cable that is newly bound on this host.
    package func addressesToAnnounce(since old: Topology, _ difference: TopologyDifference) -> Set<RouterAddress> {
        var found: Set<RouterAddress> = []
        for path in routerPorts(touchedBy: difference, old) {
            let before = Presence(path, in: old)
            let after = Presence(path, in: topology)
            let had = before == nil ? [] : old.answered(at: path)
            let has = after == nil ? [] : topology.answered(at: path)
            for address in before == after ? has.subtracting(had) : has {
                found.insert(RouterAddress(address, at: path))
            }
            guard let link = old.ports[path]?.peer, case .access(let vlan)? = before?.vlan,
                let bridge = tables.indexOfBridge[link.device]
            else { continue }
            for address in before == after ? had.subtracting(has) : had {
                guard let heir = neighbor(bridge: bridge, vlan: vlan, address: address)?.owner,
                    ports[Int(heir)].isRouter
                else { continue }
                found.insert(RouterAddress(address, at: portPaths[Int(heir)]))
            }
        }
        return found.union(addressesForNewCables(difference).filter { !found.contains($0.everywhere) })
    }

    private func routerPorts(touchedBy difference: TopologyDifference, _ old: Topology) -> Set<PortPath> {
        var paths = Set(difference.portChanges.filter { ($0.after ?? $0.before)?.kind == .router }.map(\.path))
        paths.formUnion(difference.neighbors.filter { topology.ports[$0]?.kind == .router })
        for router in difference.routers { paths.formUnion(topology.ports.ports(of: router).map(\.path)) }
        for bridge in difference.bridges where old.bridges[bridge]?.isEnabled == false {
            paths.formUnion(topology.ports.linked(of: bridge).compactMap(\.peer))
        }
        return paths
    }

    /// A port without addresses may lead to a whole network, where another device had the routers' addresses until now.
    private func addressesForNewCables(_ difference: TopologyDifference) -> [RouterAddress] {
        var found: [RouterAddress] = []
        var byBridge: [Int32: [RouterAddress]] = [:]
        for change in difference.portChanges {
            guard let cable = change.after, cable.kind == .bridge, cable.host == localHost, cable.isEnabled,
                !cable.learnsMAC, let bridge = tables.indexOfBridge[cable.path.device]
            else { continue }
            if let old = change.before, old.isEnabled, old.attachment == cable.attachment, old.vlan == cable.vlan {
                continue
            }
            let all = byBridge[bridge] ?? routerAddresses(seenFrom: bridge)
            byBridge[bridge] = all
            found += all.map { RouterAddress($0.address, at: $0.port, cable: cable.path) }
        }
        return found
    }

    private func routerAddresses(seenFrom bridge: Int32) -> [RouterAddress] {
        tables.stations(seenFrom: bridge).filter { ports[Int($0.owner)].isRouter }.flatMap { station in
            let path = portPaths[Int(station.owner)]
            return topology.answered(at: path).map { RouterAddress($0, at: path) }
        }
    }

    /// The gratuitous ARP request or unsolicited neighbor advertisement for an address. `nil` if the port doesn't answer for it,
    /// or if the bridge answers with the MAC of another port that has it too.
    package func announcement(of announced: RouterAddress) -> [UInt8]? {
        guard let index = port(announced.port)?.value, Presence(announced.port, in: topology) != nil else { return nil }
        let port = ports[Int(index)]
        let address = announced.address
        guard answers(for: address, at: index) else { return nil }
        if port.attachment == .peer {
            let link = ports[Int(port.peer)]
            if let known = neighbor(bridge: link.device, vlan: link.vlan, address: address), known.owner != index {
                return nil
            }
        }
        return Frame.announcement(of: address, mac: port.mac, isRouter: true)
    }
}

extension Frame {
    /// A gratuitous ARP request, or an unsolicited neighbor advertisement.
    package static func announcement(of address: IPAddress, mac: MACAddress, isRouter: Bool) -> [UInt8]? {
        if let own = address.v4 {
            return Frame.arp(operation: 1, sender: (mac, own), target: (.zero, own), etherDestination: .broadcast)
        }
        return address.v6.map { own in
            Frame.neighborAdvertisement(
                target: own, mac: mac, etherDestination: .multicast(for: IPv6Address.allNodes),
                destination: .allNodes, solicited: false, isRouter: isRouter)
        }
    }
}

extension RouterAddress {
    fileprivate var everywhere: RouterAddress { RouterAddress(address, at: port) }
}

extension Simulator {
    /// Removes the outputs that go to other hosts and mirrors, for a frame that each host sends to its own ports.
    ///
    /// - Parameter only: the one port whose output stays; `nil`: all of this host.
    package mutating func keepLocalOutputs(only: PortIndex?) {
        verdict.copies.removeAll()
        verdict.outputs.removeAll { output in
            guard case .local(let port) = output.destination else { return true }
            return only != nil && port != only
        }
    }
}
