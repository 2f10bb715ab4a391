// SPDX-License-Identifier: Apache-2.0
import Fabric
import Topology
import Wire

/// Something that an answer can't take into account.
package struct Gap: Hashable, Sendable {
    /// The owner of the names in the text.
    var tenant: String?
    var text: String
    /// Whether more may be open than was found. Otherwise only less.
    var mayHideWays = true

    package func text(for viewer: String?) -> String {
        viewer == nil || tenant ?? viewer == viewer ? text : "something outside the tenant can't be examined"
    }
}

/// The protocols and ports at which one object begins to decide differently. A simulation names the objects that it read, so
/// its result holds up to their next distinction.
struct Distinctions {
    /// Numbers of ``Services``, in order.
    private(set) var protocols: [Int] = []
    private(set) var destinationPorts: [Int] = []
    private(set) var sourcePorts: [Int] = []
    /// Whether its rules also read the answers of known connections.
    var readsAnswers = false
    var gap: Gap?
    /// For each rule with `sender: same-host`, the port group that the sender must be in; `nil`: none.
    private var localSenders: Set<String?> = []

    func readsHost(of sender: Port) -> Bool {
        localSenders.contains { $0.map { sender.groups.contains($0) || sender.security.contains($0) } ?? true }
    }

    private init(gap: Gap) { self.gap = gap }

    private init(_ conditions: [Condition], ports: [PortRange] = [], of key: ObjectKey) {
        func edges(_ ranges: [PortRange]) -> [Int] {
            Set(ranges.flatMap { [Int($0.first), Int($0.last) + 1] }).sorted()
        }
        protocols = Set(
            conditions.compactMap(\.ipProtocol?.value).flatMap { [Service.number($0), Service.number($0) + 1] }
        ).sorted()
        destinationPorts = edges(conditions.flatMap { $0.destinationPorts?.value ?? [] } + ports)
        sourcePorts = edges(conditions.flatMap { $0.sourcePorts?.value ?? [] })
        readsAnswers = key.kind == Chain.kind
        for rule in conditions where rule.sender == .sameHost {
            localSenders.insert(rule.ingressPortGroup.flatMap { $0.isInverted ? nil : $0.value })
        }
        if let odd = conditions.compactMap(\.ipProtocol?.value).first(where: Service.extensionHeaders.contains) {
            gap = Gap(tenant: key.tenant, text: "\(key) matches protocol \(odd), which wasn't analyzed")
        }
        if conditions.contains(where: {
            $0.sourceMAC != nil || $0.destinationMAC != nil || $0.dscp != nil || $0.vlan != nil
        }) {
            gap = Gap(
                tenant: key.tenant, text: "\(key) matches MACs, VLANs or DSCP: only one value of each was analyzed")
        }
        if conditions.contains(where: { $0.tcpFlags?.value.distinguishesECN == true }) {
            gap = Gap(tenant: key.tenant, text: "\(key) matches ECN flags: only handshakes without ECN were analyzed")
        }
    }

    static func all(in model: Topology, of region: Region) -> [Tag: Distinctions] {
        var found: [Tag: Distinctions] = [:]
        for chain in region.all(\.chains) {
            found[.chain(chain.path)] = Distinctions(chain.rules.map(\.condition), of: chain.key)
        }
        for group in model.securityGroups.values {
            found[.portGroup(group.path)] = Distinctions(
                (group.inward + group.outward).map { $0.condition(isInward: true) { $0 } }, of: group.key)
        }
        let redirected = region.vips.isEmpty ? [] : Set(region.redirections.flatMap(\.to))
        // Other frontends are only probed one by one.
        let indirect = region.vips.filter { $0.addresses.contains(where: redirected.contains) }.map(\.port)
        for router in model.routers.values where model.translates(router) {
            let rules = router.translation.rules
            let targets = rules.compactMap {
                if case .destination(let target) = $0.action { target.ports } else { nil }
            }
            // Connections to a member's own address and port are tracked, which changes how their answers are translated.
            let members = router.translation.virtual.flatMap {
                model.pools[DevicePath(tenant: router.path.tenant, name: $0.pool)]?.members ?? []
            }
            let tracked = region.whole.routers[router.path].map(region.trackedServers) ?? [:]
            let ofVIPs: [UInt16] = indirect + tracked.keys.compactMap { Service.parts(of: $0).port }
            let served = (members.compactMap(\.port) + ofVIPs).map { PortRange($0, $0) }
            let listed = (router.vipFrontends + router.translation.published).flatMap { $0.ports + $0.targets }
            found[.router(router.path)] = Distinctions(
                rules.map(\.condition), ports: targets + served + listed, of: router.key)
        }
        for case let port? in model.ports.keys.map({ region.whole.ports[$0] }) {
            let tenant = port.path.device.tenant
            if !port.services.isEmpty {
                let text = "the service chain of \(port.path) can't be analyzed: it is assumed to allow all traffic"
                found[.port(port.path)] = Distinctions(gap: Gap(tenant: tenant, text: text, mayHideWays: false))
            } else if region.dangles(port) {
                found[.port(port.path)] = Distinctions(
                    gap: Gap(tenant: tenant, text: "the destination of \(port.path) is known only to the cluster"))
            }
        }
        return found
    }
}

extension FlagsMatch {
    /// Whether it tells a handshake that negotiates ECN (RFC 3168 section 6.1.1) from one that doesn't.
    fileprivate var distinguishesECN: Bool {
        let ecn: UInt16 = 0xc0
        return mask & ecn != 0 && (value ^ TCPFlags.syn) & mask & ~(ecn | TCPFlags.ack) == 0
    }
}

extension [Int] {
    /// The distance from a value to the next larger element of a sorted array.
    func distance(above value: Int) -> Int {
        let place = indices.partitionPoint { self[$0] <= value }
        return place < count ? self[place] - value : .max
    }
}
