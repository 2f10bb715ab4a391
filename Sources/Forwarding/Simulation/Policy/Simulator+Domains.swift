// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Topology
import Wire

/// The condition `domains`: the sender's port has resolved the destination for a matching name.
extension Simulator {
    /// Only new connections need the name, so that its expiry ends no connection. The condition therefore tracks connections.
    @inline(never)
    mutating func wasResolved(_ extra: ChainExtra, _ chain: ChainView, _ place: FilterContext) -> Bool {
        guard key.etherType == EtherType.ipv4 || key.etherType == EtherType.ipv6, current.ingressPort >= 0,
            let domains = chain.domains?.takeUnretainedValue(), case let sender = portRecords[Int(current.ingressPort)],
            sender.tenant == domains.tenant, !sender.isRouter
        else { return false }
        let kind = current.isInEgressChain ? current.requestClass : connectionClass(place)
        guard kind == .new || kind == .established else { return false }
        verdict.mask.includeDestination(prefix: 128)
        depend(on: .ownNetworks(of: sender.tenant))
        depend(on: .tunnelEnds)
        let address = original.ipDestination
        if fabric.isOnLink(address, sender.record) || fabric.isClosedToDomains(address, of: sender.tenant)
            || key.ipDestination != address && fabric.isClosedToDomains(key.ipDestination, of: sender.tenant)
        {
            if isTracing, !senderNames.isEmpty {
                noteOnce("domains never match \(address): it belongs to the tenant or a host, or is a special address")
            }
            return false
        }
        if kind == .established { return true }
        if let choices, !choices.knowsNames { return choices.pick(among: 2) == 1 }
        let port = fabric.trackingID(of: PortIndex(current.ingressPort))
        let tag = Tag.names(of: .address(address), at: port)
        if verdict.namesTag == nil { depend(on: tag) }
        verdict.namesTag = tag
        let (names, patterns) = (senderNames, domains.patterns[Int(extra.reference)])
        current.ruleSteps &+= Self.stepsPerName * names.count
        if isTracing, names.isEmpty {
            noteOnce(
                state.hasNames(at: port)
                    ? "the port hasn't resolved \(address) for any name, so no domains match"
                    : "the port has resolved no names, so no domains match; it must use its bridge's DNS server (Docker needs --dns)"
            )
        }
        return names.contains(where: patterns.matches)
    }

    /// Keeps a workload from opening a connection to an external address by way of a neighbor. A chain may accept whatever goes
    /// to the neighbor's port, and the same packet to the router's MAC would then match `domains` as established. The connection
    /// isn't needed, because port security would drop the neighbor's replies.
    @inline(never)
    mutating func forgetMisdirectedConnections() {
        let sender = portRecords[Int(current.ingressPort)]
        guard !sender.isRouter, verdict.connections.contains(where: \.isNew), case let address = original.ipDestination,
            !fabric.isOnLink(address, sender.record), !fabric.isClosedToDomains(address, of: sender.tenant)
        else { return }
        if let delivery = soleDelivery, mayReply(to: delivery) { return }
        for index in verdict.connections.indices where verdict.connections[index].isNew {
            current.unvouched |= 1 << UInt64(index)
        }
    }

    /// Whether port security lets a packet's receiver reply from the packet's destination.
    mutating func mayReply(to delivery: Delivery) -> Bool {
        let port = portRecords[Int(delivery.port.value)]
        return port.sentChain < 0 || port.addressCount + port.allowedCount == 0 || hasDestination(delivery)
    }

    mutating func hasDestination(_ delivery: Delivery) -> Bool {
        mayUse(delivery.key.ipDestination, portRecords[Int(delivery.port.value)])
            || has(delivery.key.ipDestination, delivery.port)
    }

    /// The work of matching one name, in the unit of ``SimulationLimits/ruleSteps``.
    private static let stepsPerName = 16

    /// The names for which the ingress port has resolved the packet's destination.
    var senderNames: [String] {
        mutating get {
            guard current.ingressPort >= 0, original.etherType == EtherType.ipv4 || original.etherType == EtherType.ipv6
            else { return [] }
            let port = fabric.trackingID(of: PortIndex(current.ingressPort))
            return state.names(of: .address(original.ipDestination), at: port)
        }
    }

    /// Adds a trace line with ``senderNames``, if there are any.
    @inline(never)
    mutating func noteSenderNames() {
        let names = senderNames.sorted().prefix(ResolvedName.namesPerAnswer)
        if !names.isEmpty { noteOnce("\(original.ipDestination) was resolved for \(names.joined(separator: ", "))") }
    }

    mutating func noteOnce(_ text: String, stage: String = "dns") {
        if !verdict.trace.contains(where: { $0.text == text }) { note(stage, Int(current.ingressPort), text) }
    }
}
