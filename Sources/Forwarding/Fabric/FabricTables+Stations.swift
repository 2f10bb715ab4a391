// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// Locations of declared MACs and addresses, as seen from every bridge that links join to theirs.
extension FabricTables {
    /// A bridge and VLAN from which frames can reach a station.
    private struct Place: Hashable {
        var bridge: Int32
        var vlan: UInt16
    }

    /// Adds the MAC and addresses that are declared at a bridge port. Those that another port has already stay with it.
    mutating func addStation(_ index: Int32) {
        guard let owner = owner(at: index) else { return }
        let mac = ports[Int(owner)].mac
        let names = addresses(of: owner)
        for (place, via) in places(of: index) {
            let slot = { StationSlot(hash: $0, vlan: place.vlan, port: via, owner: owner) }
            if station(place.bridge, place.vlan, mac) < 0 {
                stations.insert(slot(Self.hash(place.bridge, mac)))
            }
            // Ports that have an address take precedence over routers that only answer for it, in whatever order they are added.
            for address in names where declared(place.bridge, place.vlan, address) == nil {
                neighbors.insert(slot(Self.hash(place.bridge, address)))
            }
            for address in answered(by: owner) { answered.insert(slot(Self.hash(place.bridge, address))) }
        }
    }

    /// Removes the MAC and addresses that were declared at a bridge port.
    ///
    /// - Parameter old: the tables in which they were declared.
    mutating func removeStation(_ index: Int32, of old: FabricTables) {
        guard let owner = old.owner(at: index) else { return }
        let mac = old.ports[Int(owner)].mac
        for (place, via) in old.places(of: index) {
            let slot = { StationSlot(hash: $0, vlan: place.vlan, port: via, owner: owner) }
            stations.remove(slot(Self.hash(place.bridge, mac)))
            for address in old.addresses(of: owner) { neighbors.remove(slot(Self.hash(place.bridge, address))) }
            for address in old.answered(by: owner) { answered.remove(slot(Self.hash(place.bridge, address))) }
        }
    }

    /// The bridge port that leads to a declared MAC; -1: the MAC isn't declared.
    @inline(__always)
    func station(_ bridge: Int32, _ vlan: UInt16, _ mac: MACAddress) -> Int32 {
        let hash = Self.hash(bridge, mac)
        var place = Int(hash)
        while let slot = stations.next(hash, vlan, &place) {
            if ports[Int(slot.port)].device == bridge, ports[Int(slot.owner)].mac == mac { return slot.port }
        }
        return -1
    }

    /// The port of the machine or router that has a declared MAC; -1: the MAC isn't declared.
    func stationOwner(_ bridge: Int32, _ vlan: UInt16, _ mac: MACAddress) -> Int32 {
        let hash = Self.hash(bridge, mac)
        var place = Int(hash)
        while let slot = stations.next(hash, vlan, &place) {
            if ports[Int(slot.port)].device == bridge, ports[Int(slot.owner)].mac == mac { return slot.owner }
        }
        return -1
    }

    /// The location of a declared address: the port that has it, or else a router that answers for it.
    ///
    /// Written without closures: one that captures `self` copies all tables, which are 1 KB and 50 reference counts.
    @inline(__always)
    func neighbor(_ bridge: Int32, _ vlan: UInt16, _ address: IPAddress) -> Neighbor? {
        var found = declared(bridge, vlan, address)
        if found == nil, answered.count > 0 {
            // Take the router with the lowest tag, so that the order in which routers were added doesn't matter.
            let hash = Self.hash(bridge, address)
            var place = Int(hash)
            while let slot = answered.next(hash, vlan, &place) {
                guard ports[Int(slot.port)].device == bridge, isAnswered(address, by: slot.owner) else { continue }
                if let least = found, ports[Int(least.owner)].tag.bits <= ports[Int(slot.owner)].tag.bits { continue }
                found = slot
            }
        }
        guard let found else { return nil }
        let owner = ports[Int(found.owner)]
        if isShared(address, by: owner) {
            return Neighbor(port: found.port, mac: nil, owner: found.owner, isShared: true)
        }
        return Neighbor(port: found.port, mac: owner.macSource == .awaited ? nil : owner.mac, owner: found.owner)
    }

    /// See ``Neighbor/isShared``.
    @inline(__always)
    private func isShared(_ address: IPAddress, by owner: PortRecord) -> Bool {
        owner.attachment == .none && owner.allowedCount == 0 && allowedOnBridge[owner.device]?.contains(address) == true
    }

    /// Whether a bound port of the bridge itself has the address and is in a security group, in any VLAN. A port
    /// also has the link-local address of its MAC. Shared addresses count too.
    @inline(__always)
    func isGuarded(_ bridge: Int32, _ address: IPAddress) -> Bool {
        let hash = Self.hash(bridge, address)
        var place = Int(hash)
        while let slot = neighbors.next(hash, &place) {
            let owner = ports[Int(slot.owner)]
            guard owner.device == bridge,
                owner.receivedChain >= 0 && owner.attachment != .none || isShared(address, by: owner)
            else { continue }
            if owns(owner, address) { return true }
        }
        guard let mac = address.v6?.embeddedMAC else { return false }
        let macHash = Self.hash(bridge, mac)
        place = Int(macHash)
        while let slot = stations.next(macHash, &place) {
            let owner = ports[Int(slot.owner)]
            if owner.receivedChain >= 0, owner.device == bridge, owner.mac == mac { return true }
        }
        return false
    }

    /// The port that has an address.
    @inline(__always)
    private func declared(_ bridge: Int32, _ vlan: UInt16, _ address: IPAddress) -> StationSlot? {
        let hash = Self.hash(bridge, address)
        var place = Int(hash)
        while let slot = neighbors.next(hash, vlan, &place) {
            if ports[Int(slot.port)].device == bridge, owns(ports[Int(slot.owner)], address) { return slot }
        }
        return nil
    }

    @inline(__always)
    private static func hash(_ bridge: Int32, _ mac: MACAddress) -> UInt32 {
        UInt32(
            truncatingIfNeeded: mix(
                mac.bits ^ 0x9e37_79b9_7f4a_7c15, UInt64(UInt32(bitPattern: bridge)) << 16 ^ 0xe703_7ed1_a0b4_28db))
    }

    @inline(__always)
    private static func hash(_ bridge: Int32, _ address: IPAddress) -> UInt32 {
        UInt32(
            truncatingIfNeeded: mix(
                mix(address.high ^ UInt64(UInt32(bitPattern: bridge)), 0x9e37_79b9_7f4a_7c15),
                address.low ^ 0xe703_7ed1_a0b4_28db))
    }

    /// The port whose MAC and addresses are declared at a bridge port: the router port that it is linked to, or the port itself.
    /// `nil` for a link to another bridge, and for a trunk: the VLANs of its stations aren't declared, so they are learned.
    private func owner(at index: Int32) -> Int32? {
        let port = ports[Int(index)]
        guard !port.isRouter, port.device >= 0, port.vlanKind == .access else { return nil }
        guard port.attachment == .peer else { return index }
        return ports[Int(port.peer)].isRouter ? port.peer : nil
    }

    /// Declared stations that can be reached from a bridge, there or on linked bridges: their VLAN on that bridge and their port.
    /// Without ports of Ethernet segments, which have no machine of their own.
    package func stations(seenFrom bridge: Int32) -> [(vlan: UInt16, owner: Int32)] {
        var found: [(vlan: UInt16, owner: Int32)] = []
        var near: Set<Int32> = [bridge]
        var queue = [bridge]
        while let next = queue.popLast() {
            for index in portsOfBridge[Int(next)] where !ports[Int(index)].isInSegment {
                if let owner = owner(at: index) {
                    for (place, _) in places(of: index) where place.bridge == bridge {
                        found.append((place.vlan, owner))
                    }
                }
            }
            for link in linksOfBridge[next] ?? [] {
                let far = ports[Int(ports[Int(link)].peer)].device
                if far >= 0, near.insert(far).inserted { queue.append(far) }
            }
        }
        return found
    }

    private func addresses(of owner: Int32) -> [IPAddress] {
        let port = ports[Int(owner)]
        var list = (0..<Int(port.addressCount)).map { addresses[Int(port.addressStart) + $0].address }
        if port.isRouter { list.append(IPAddress(IPv6Address.linkLocal(for: port.mac))) }
        return list
    }

    /// Whether a port has an address. Ports of routers also have the link-local one of their MAC.
    @inline(__always)
    func owns(_ port: PortRecord, _ address: IPAddress) -> Bool {
        for offset in 0..<Int(port.addressCount)
        where addresses[Int(port.addressStart) + offset].address == address { return true }
        return port.isRouter && address == IPAddress(IPv6Address.linkLocal(for: port.mac))
    }

    /// Addresses that a router port answers for besides its own.
    private func answered(by owner: Int32) -> [IPAddress] {
        let port = ports[Int(owner)]
        guard port.isRouter, let all = answeredByRouter[port.device] else { return [] }
        return all.filter { isOnLink($0, port) }
    }

    @inline(__always)
    func isAnswered(_ address: IPAddress, by owner: Int32) -> Bool {
        let port = ports[Int(owner)]
        return port.isRouter && answeredByRouter[port.device]?.contains(address) == true && isOnLink(address, port)
    }

    /// Whether an address is in a network of the port.
    @inline(__always)
    func isOnLink(_ address: IPAddress, _ port: PortRecord) -> Bool {
        for offset in 0..<Int(port.addressCount)
        where addresses[Int(port.addressStart) + offset].network.contains(address) { return true }
        return false
    }

    /// Every bridge and VLAN from which frames can reach a port, with the bridge port that leads there.
    private func places(of index: Int32) -> [(place: Place, via: Int32)] {
        let first = Place(bridge: ports[Int(index)].device, vlan: ports[Int(index)].vlan)
        guard linksOfBridge[first.bridge] != nil else { return [(first, index)] }
        var list: [(place: Place, via: Int32)] = []
        var seen: Set<Place> = []
        var queue = [(first, index)]
        while let (place, via) = queue.popLast() {
            guard seen.insert(place).inserted else { continue }
            list.append((place, via))
            for next in linksOfBridge[place.bridge] ?? [] where next != via {
                let link = ports[Int(next)]
                guard carries(link, place.vlan) else { continue }
                let far = ports[Int(link.peer)]
                let tag = link.vlanKind == .trunk && link.vlan != place.vlan ? place.vlan : 0
                let beyond: UInt16
                switch far.vlanKind {
                case .access:
                    guard tag == 0 else { continue }
                    beyond = far.vlan
                case .trunk:
                    beyond = tag == 0 ? far.vlan : tag
                    guard beyond != PortRecord.noVLAN, carries(far, beyond) else { continue }
                }
                queue.append((Place(bridge: far.device, vlan: beyond), link.peer))
            }
        }
        return list
    }

    /// Whether a port carries a VLAN. VLAN 0 is the untagged network.
    @inline(__always)
    func carries(_ port: PortRecord, _ vlan: UInt16) -> Bool {
        if port.vlan == vlan { return true }
        // The untagged network has no tag on a trunk: only a trunk that has it as its native VLAN carries it.
        if vlan == 0 || port.vlanKind == .access { return false }
        if port.trunkSet < 0 { return true }
        return trunkSets[Int(port.trunkSet) + Int(vlan) / 64] >> UInt64(vlan % 64) & 1 == 1
    }
}
