// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// The addresses that routers answer for and send as, in networks that they share with others.
extension Draft {
    /// A VLAN of a bridge.
    private struct Network: Hashable {
        var bridge: DevicePath
        var vlan: UInt16
    }

    /// Refuses addresses that a tenant's router begins to use beyond its tenant, unless an operator gave them to that port.
    mutating func refuseUngrantedAddresses(_ caller: Caller) throws(APIError) {
        for router in changedRouters() {
            let before = old(router.key)?.as(Router.self)
            for port in links(of: router.path) where port.leavesTenant {
                let kept = old(port.key)?.as(Port.self).flatMap { before?.addresses(usedAt: $0) } ?? []
                let granted = port.granted + (router.bgp?.announced.map(\.prefix) ?? [])
                let added = router.addresses(usedAt: port).subtracting(kept)
                guard let address = added.filter({ one in !granted.contains { $0.contains(one) } }).min() else {
                    continue
                }
                throw APIError(
                    403, "forbidden", "Permission denied",
                    "\(caller.name) may not use \(address) at \(port.path), which leads out of the tenant: ask an "
                        + "operator to add it to granted of that port, or limit an snat rule by outPort")
            }
        }
    }

    /// Refuses to give a router an address that another router in the same network has. Stored conflicts don't count.
    ///
    /// - Parameter hidesOthers: whether the error leaves out the names of other tenants' routers.
    mutating func refuseContestedAddresses(hidesOthers: Bool) throws(APIError) {
        var holders: [Network: [IPAddress: [Port]]] = [:]
        for router in changedRouters() {
            let before = old(router.key)?.as(Router.self)
            for port in links(of: router.path) {
                guard let far = port.peer.map(ObjectKey.port), let network = Self.network(at: new(far)) else {
                    continue
                }
                var added = router.addresses(answeredAt: port)
                if let was = old(port.key)?.as(Port.self), was.peer == port.peer, Self.network(at: old(far)) == network
                {
                    added.subtract(before?.addresses(answeredAt: was) ?? [])
                }
                if added.isEmpty { continue }
                let known = holders[network] ?? routerPorts(in: network)
                holders[network] = known
                for address in added.sorted() {
                    guard let other = known[address]?.first(where: { Self.contest($0, port, address) }) else {
                        continue
                    }
                    let isHidden = hidesOthers && other.path.device.tenant != router.path.tenant
                    throw .invalid(
                        port.path.description,
                        "\(address) is already an address of \(isHidden ? "another router" : "\(other.path.device)")",
                        "give each router on \(network.bridge) addresses of its own")
                }
            }
        }
    }

    /// Whether two ports that answer for an address are a conflict that the log doesn't report by itself.
    private static func contest(_ one: Port, _ other: Port, _ address: IPAddress) -> Bool {
        let areOwn = [one, other].allSatisfy { $0.addresses.contains { $0.address == address } }
        return one.path.device != other.path.device && !(areOwn && one.peer?.device == other.peer?.device)
    }

    /// The routers that changed, or whose ports or links did.
    private mutating func changedRouters() -> [Router] {
        var paths: Set<DevicePath> = []
        for case (let key, let object?) in changed {
            let port = object.as(Port.self)
            if key.kind == Router.kind || port?.kind == .router { paths.insert(key.path) }
            if let peer = port?.peer, topology.routers[peer.device] != nil { paths.insert(peer.device) }
        }
        return paths.sorted().compactMap { new(ObjectKey(Router.kind, $0))?.as(Router.self) }
    }

    /// The network that an untagged port of a bridge is in.
    private static func network(at object: TopologyObject?) -> Network? {
        guard let port = object?.as(Port.self), port.kind == .bridge, case .access(let vlan) = port.vlan else {
            return nil
        }
        return Network(bridge: port.path.device, vlan: vlan)
    }

    /// The routers' ports in a network, and in those that untagged links join it with, by the addresses that they answer for.
    private mutating func routerPorts(in start: Network) -> [IPAddress: [Port]] {
        var holders: [IPAddress: [Port]] = [:]
        var seen: Set = [start]
        var queue = [start]
        while let network = queue.popLast() {
            for near in links(of: network.bridge) where near.vlan == .access(network.vlan) {
                guard let peer = near.peer, let far = new(.port(peer)) else { continue }
                if let next = Self.network(at: far), seen.insert(next).inserted { queue.append(next) }
                guard let port = far.as(Port.self), port.kind == .router,
                    let router = new(ObjectKey(Router.kind, peer.device))?.as(Router.self)
                else { continue }
                for address in router.addresses(answeredAt: port) { holders[address, default: []].append(port) }
            }
        }
        return holders
    }
}

extension Router {
    /// The addresses that the router answers ARP and neighbor discovery for at one of its ports.
    fileprivate func addresses(answeredAt port: Port) -> Set<IPAddress> {
        translation.answered.filter { address in port.addresses.contains { $0.network.contains(address) } }
            .union(port.addresses.map(\.address))
    }

    /// Those, and the addresses of other networks that it may send as there.
    fileprivate func addresses(usedAt port: Port) -> Set<IPAddress> {
        var used = addresses(answeredAt: port)
        used.formUnion(translation.floating.filter { $0.port == port.path.name }.map(\.address))
        for rule in translation.rules where rule.condition.mayLeave(by: port.path) {
            guard case .source(let target) = rule.action else { continue }
            used.formUnion((0..<target.count).map(target.address))
        }
        return used
    }
}

extension Condition {
    fileprivate func mayLeave(by port: PortPath) -> Bool {
        guard let outPorts, !isInverted else { return true }
        return outPorts.value.contains("\(port.device.name)/\(port.name)") != outPorts.isInverted
    }
}
