// SPDX-License-Identifier: Apache-2.0
import Machines
import Topology
import Wire

/// Assigns addresses to LoadBalancer Services. Their status is the only record, so a new leader starts from that.
struct LoadBalancerAddresses: Sendable {
    private struct Claim {
        var name: ResourceName
        var service: ServiceSpec
        var balancer: ServiceSpec.LoadBalancer
        /// The addresses of its annotation, unless they would renumber it unasked.
        var pinned: [IPAddress]

        func requested(_ family: AddressFamily) -> IPAddress? {
            (pinned + [balancer.requested].compactMap(\.self)).first { $0.family == family }
        }
    }

    private let ranges: [DHCPRange]
    /// Has all Services that Selvage is the load balancer of, also those without an address.
    private(set) var assigned: [ResourceName: [IPAddress]] = [:]
    private(set) var problems: [ResourceName: [String]] = [:]
    private var claims: [ResourceName: Claim] = [:]
    private var holders: [IPAddress: [ResourceName]] = [:]

    init(_ ranges: [DHCPRange]) { self.ranges = ranges }

    mutating func update(_ names: some Sequence<ResourceName>, in inventory: Inventory) {
        if ranges.isEmpty { return }
        var waiting: [(claim: Claim, current: [IPAddress])] = []
        for name in names {
            let (former, earlier) = (assigned.removeValue(forKey: name) ?? [], claims.removeValue(forKey: name))
            for address in former { holders.remove(name, at: address) }
            problems[name] = nil
            guard let service = inventory.services[name], let balancer = service.loadBalancer, balancer.isOurs else {
                continue
            }
            var claim = Claim(name: name, service: service, balancer: balancer, pinned: balancer.annotations.pinned)
            problems[name] = balancer.annotations.problems
            holdBackPins(of: &claim, after: earlier?.service.uid == service.uid ? earlier : nil)
            claims[name] = claim
            waiting.append((claim, former + balancer.addresses))
        }
        if waiting.isEmpty { return }
        waiting.sort { ($0.claim.service.created, $0.claim.name) < ($1.claim.service.created, $1.claim.name) }
        let nodes = Set(inventory.nodes.values.flatMap(\.addresses))
        // Addresses in use first, then requested ones, so that no Service takes what another has or wants.
        for (claim, current) in waiting { take(current, for: claim, nodes) }
        for (claim, _) in waiting { take(claim.service.families.compactMap(claim.requested), for: claim, nodes) }
        for (claim, _) in waiting { complete(claim, nodes) }
    }

    /// Earlier versions ignored the annotations. So a Service that has another address moves only when its annotation changes.
    private mutating func holdBackPins(of claim: inout Claim, after earlier: Claim?) {
        if let earlier {
            if earlier.balancer.annotations.pinned == claim.pinned { claim.pinned = earlier.pinned }
        } else {
            let current = claim.balancer.addresses.filter { address in ranges.contains { $0.contains(address) } }
            claim.pinned.removeAll { pin in current.contains { $0.family == pin.family && $0 != pin } }
        }
        for pin in claim.balancer.annotations.pinned where !claim.pinned.contains(pin) {
            problems[claim.name, default: []].append(
                "it keeps its address, although an annotation pins \(pin); to move it, remove the annotation and add it again"
            )
        }
    }

    /// Gives a Service any address in the families that it still lacks.
    private mutating func complete(_ claim: Claim, _ nodes: Set<IPAddress>) {
        let name = claim.name
        for family in claim.service.families where !has(name, family) {
            if let requested = claim.requested(family) {
                let reason =
                    obstacle(to: claim, at: requested) ?? "it isn't among the load balancer addresses, or is a Node's"
                problems[name, default: []].append("it can't have the address \(requested): \(reason)")
                continue
            }
            if let key = claim.balancer.annotations.sharingKey {
                let partners = claims.values.filter { $0.balancer.annotations.sharingKey == key }
                take(partners.flatMap { assigned[$0.name] ?? [] }.sorted(), for: claim, nodes)
            }
            if !has(name, family), let address = free(family, nodes) { take([address], for: claim, nodes) }
            if !has(name, family) {
                problems[name, default: []].append(
                    "no IPv\(family.rawValue) load balancer address is free; delete a Service, or add addresses")
            }
        }
        assigned[name] = claim.service.families.compactMap { family in assigned[name]?.first { $0.family == family } }
    }

    private func has(_ name: ResourceName, _ family: AddressFamily) -> Bool {
        assigned[name]?.contains { $0.family == family } == true
    }

    private mutating func take(_ candidates: [IPAddress], for claim: Claim, _ nodes: Set<IPAddress>) {
        for address in candidates
        where claim.service.families.contains(address.family) && claim.requested(address.family) ?? address == address {
            guard !has(claim.name, address.family), !nodes.contains(address),
                ranges.contains(where: { $0.contains(address) }), obstacle(to: claim, at: address) == nil
            else { continue }
            assigned[claim.name, default: []].append(address)
            holders[address, default: []].append(claim.name)
        }
    }

    /// Why a Service can't share an address with those that have it.
    private func obstacle(to claim: Claim, at address: IPAddress) -> String? {
        for case let other? in holders[address, default: []].map({ claims[$0] }) {
            let (own, theirs) = (claim.balancer.annotations, other.balancer.annotations)
            let isNeighbor = claim.name.namespace == other.name.namespace
            let hasSameKey =
                own.sharingKey != nil && own.sharingKey == theirs.sharingKey
                && (isNeighbor
                    || own.mayShare(withNamespace: other.name.namespace)
                        && theirs.mayShare(withNamespace: claim.name.namespace))
            let isNamedByBoth =
                claim.requested(address.family) == address && other.requested(address.family) == address
                && (isNeighbor || own.sharesPinnedAddress && theirs.sharesPinnedAddress)
            guard hasSameKey || isNamedByBoth else {
                return
                    "\(other.name) has it; to share it, give both the annotation metallb.io/allow-shared-ip with one value"
            }
            let taken = Set(other.service.ports.map { "\($0.port.transport) port \($0.port.number)" })
            if let port = claim.service.ports.map({ "\($0.port.transport) port \($0.port.number)" }).first(
                where: taken.contains)
            {
                return "\(other.name) has its \(port)"
            }
            // One node announces the address, so it must have endpoints of both.
            if claim.service.isExternalLocal, other.service.isExternalLocal,
                !isNeighbor || claim.service.selector != other.service.selector
            {
                return "it and \(other.name) have externalTrafficPolicy Local, but different selectors"
            }
        }
        return nil
    }

    /// Skips addresses that end in 0 or 255, which may be a LAN's network or broadcast address, unless they stand alone.
    private func free(_ family: AddressFamily, _ nodes: Set<IPAddress>) -> IPAddress? {
        for range in ranges where range.first.family == family {
            for step in 0..<range.count {
                let address = range.first.advanced(by: step)
                let isEdge = range.count > 1 && family == .ipv4 && [0, 255].contains(address.byte(at: 24))
                if !isEdge, holders[address] == nil, !nodes.contains(address) { return address }
            }
        }
        return nil
    }
}
