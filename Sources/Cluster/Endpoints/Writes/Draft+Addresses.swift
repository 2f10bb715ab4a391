// SPDX-License-Identifier: Apache-2.0
import Machines
import Topology
import Wire

/// The addresses that routers answer for and send as, in networks that they share with others.
extension Draft {
    /// A VLAN of a bridge.
    private struct Network: Hashable {
        var bridge: DevicePath
        var vlan: UInt16
    }

    /// Addresses and rules that the checks of a tenant's change look at, at most. That takes a fraction of a second.
    private static let mostExamined = 500_000

    /// Refuses addresses that a tenant's router begins to use beyond its tenant, unless an operator gave them to that port.
    mutating func refuseUngrantedAddresses(_ caller: Caller) throws(APIError) {
        for router in changedRouters() {
            let before = old(router.key)?.as(Router.self)
            for port in links(of: router.path) where port.leavesTenant {
                var added = try addresses(of: router, at: port, sent: true, for: caller.tenant)
                if let before, let was = old(port.key)?.as(Port.self) {
                    added.subtract(try addresses(of: before, at: was, sent: true, for: caller.tenant))
                }
                let granted = port.granted + (router.bgp?.announced.map(\.prefix) ?? [])
                guard let address = added.filter({ one in !granted.contains { $0.contains(one) } }).min() else {
                    continue
                }
                throw APIError(
                    403, "forbidden", "Permission denied",
                    "\(caller.name) may not use \(address) at \(port.path), which leads out of the tenant: ask an "
                        + "operator to add it to that port's granted list. An snat rule for other ports needs outPort")
            }
        }
    }

    /// Refuses to give a router an address that another router in the same network has. Stored conflicts don't count.
    ///
    /// - Parameter tenant: the caller's. The error then leaves out the names of other tenants' routers.
    mutating func refuseContestedAddresses(for tenant: String?) throws(APIError) {
        var holders: [Network: [IPAddress: [Port]]] = [:]
        for router in changedRouters() {
            let before = old(router.key)?.as(Router.self)
            for port in links(of: router.path) {
                guard let far = port.peer.map(ObjectKey.port), let network = Self.network(at: new(far)) else {
                    continue
                }
                var added = try addresses(of: router, at: port, for: tenant)
                if let before, let was = old(port.key)?.as(Port.self), was.peer == port.peer,
                    Self.network(at: old(far)) == network
                {
                    added.subtract(try addresses(of: before, at: was, for: tenant))
                }
                if added.isEmpty { continue }
                if holders[network] == nil { holders[network] = try routerPorts(in: network, for: tenant) }
                let known = holders[network] ?? [:]
                for address in added.sorted() {
                    guard let other = known[address]?.first(where: { Self.contest($0, port, address) }) else {
                        continue
                    }
                    let isHidden = tenant != nil && other.path.device.tenant != tenant
                    throw .invalid(
                        port.path.description,
                        "\(address) is already an address of \(isHidden ? "another router" : "\(other.path.device)")",
                        "give each router on \(network.bridge) addresses of its own")
                }
            }
        }
    }

    /// The addresses that a router answers ARP and neighbor discovery for at one of its ports.
    ///
    /// - Parameters:
    ///   - sent: whether to add the addresses of other networks that it may send as there.
    ///   - tenant: the caller's. The work for its own routers is limited: ranges and links multiply.
    private mutating func addresses(of router: Router, at port: Port, sent: Bool = false, for tenant: String?)
        throws(APIError) -> Set<IPAddress>
    {
        let networks = port.addresses.map(\.network)
        var translation = router.translation
        var sources: Set<TranslationTarget> = []
        for rule in translation.rules {
            guard case .source(let target) = rule.action else { continue }
            if sent, rule.condition.mayLeave(by: port.path) { sources.insert(target) }
        }
        translation.rules.removeAll { rule in
            guard case .source(let target) = rule.action else { return false }
            return !networks.contains(where: target.overlaps)
        }
        if router.path.tenant == tenant {
            examined += router.translation.rules.count + translation.size + sources.reduce(0) { $0 + $1.count }
            guard examined <= Self.mostExamined else {
                throw APIError(
                    409, "over-limit", "Over a limit",
                    "\(router.path) has too many NAT addresses for its links: use smaller ranges, or ask an operator")
            }
        }
        var found = translation.answered.filter { address in networks.contains { $0.contains(address) } }
        found.formUnion(port.addresses.map(\.address))
        if sent { found.formUnion(translation.floating.filter { $0.port == port.path.name }.map(\.address)) }
        for target in sources { found.formUnion((0..<target.count).map(target.address)) }
        return found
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
    private mutating func routerPorts(in start: Network, for tenant: String?) throws(APIError) -> [IPAddress: [Port]] {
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
                for address in try addresses(of: router, at: port, for: tenant) {
                    holders[address, default: []].append(port)
                }
            }
        }
        return holders
    }
}

extension Translation {
    /// An upper bound of the number of ``answered`` addresses.
    fileprivate var size: Int {
        rules.reduce(floating.count + virtual.count) { count, rule in
            guard case .source(let target) = rule.action else {
                return count + (rule.condition.destinations?.value.count ?? 0)
            }
            return count + target.count
        }
    }
}

extension TranslationTarget {
    fileprivate func overlaps(_ network: Prefix) -> Bool {
        first.family == network.family && first <= network.last && network.address <= last
    }
}

extension Condition {
    fileprivate func mayLeave(by port: PortPath) -> Bool {
        guard let outPorts, !isInverted else { return true }
        return outPorts.value.contains("\(port.device.name)/\(port.name)") != outPorts.isInverted
    }
}
