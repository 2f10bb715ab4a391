// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Ownership
import Topology
import Wire

/// What a trace says about connection tracking.
extension Simulator {
    /// Traces a packet by rows, and adds lines that say who would track its connection, and whether there is room for it.
    ///
    /// - Parameter recent: the limits that have refused packets lately. The trace reports those on its path, because a full queue
    ///   has usually drained by the time of the trace.
    package mutating func trace(_ packet: borrowing SimulatedPacket, at port: PortIndex, recent: Set<Shortage> = []) {
        let (explanation, refusal) = explainTracking(packet, at: port)
        tracesSpreadRoute = explanation?.hasPrefix("fast") ?? isSpreadWithoutState(packet, at: port)
        defer { tracesSpreadRoute = false }
        isTracing = true
        if packet.key.isTrackable, !packet.key.isSYN {
            walk(packet, at: port, borrowingFor: packet.key.tuple)
        } else {
            walk(packet, at: port)
        }
        if let explanation { note("path", Int(port.value), explanation) }
        if let text = explainOwner(of: packet.key) { note("owner", Int(port.value), text) }
        let owner = chargedOwner(at: port)
        let holders = Set(verdict.tags + [owner.tenant, fabric.tag(port)])
        let reached = Set(recent.filter { holders.contains($0.holder) }.map(\.resource))
        for resource in Shortage.Resource.allCases where reached.contains(resource) {
            note(
                "limit", Int(port.value), "in the last five minutes, traffic on this path has reached \(resource.limit)"
            )
        }
        if let refusal, verdict.beginsConnection { noteRefusal(refusal, at: port) }
        for learned in verdict.learned where verdict.drop != .noRoom {
            let isNew = learned.isOfConnection && verdict.beginsConnection && explanation?.hasPrefix("fast") != true
            guard isNew || !learned.isOfConnection, let shortage = state.shortage(for: learned, owner: owner) else {
                continue
            }
            if learned.isNeededToForward {
                noteRefusal(shortage, at: port)
            } else {
                note("limit", Int(port.value), "not remembered: the tenant has reached \(shortage.resource.limit)")
            }
        }
        isTracing = false
    }

    /// The trace's line about the owner of the last simulated packet's connection: an entry owns it, or the node has to query
    /// other hosts. `nil` in all other cases.
    private mutating func explainOwner(of key: FlowKey) -> String? {
        if verdict.hasBorrowedRows, key.isTrackable {
            return "the datapath forwards the packet, because \(Ruling.Reason.entryOwns.rawValue)"
        }
        let ruling = situation(of: key).ruleBeforeLearning(doubt: nil)
        guard ruling.waits, fabric.hostNames.count > 1 else { return nil }
        return "the node first queries the other hosts, because \(ruling.reason.rawValue)"
    }

    /// Whether a connection without firewall or NAT state still gets entries, to remember its ECMP route. Overwrites the verdict.
    private mutating func tracksRoute(of packet: borrowing SimulatedPacket, at port: PortIndex) -> Bool {
        guard packet.key.isTrackable, let zone = scope.zones[fabric.tag(port)] else { return false }
        return attempt(packet, at: port, zone, Assumption(role: .opening)) == nil && verdict.tracking != nil
    }

    private mutating func isSpreadWithoutState(_ packet: borrowing SimulatedPacket, at port: PortIndex) -> Bool {
        guard packet.key.isTrackable, scope.zones[fabric.tag(port)] != nil else { return false }
        let found = walk(packet, at: port, assuming: Assumption(role: .request, target: 0))
        return found.maskAtFirstRead == nil && found.statelessObstacle == nil
    }

    private mutating func noteRefusal(_ shortage: Shortage, at port: PortIndex) {
        note("limit", Int(port.value), "the tenant has reached \(shortage.resource.limit)")
        (verdict.outputs, verdict.packets, verdict.drop) = ([], [], nil)
        drop(.noRoom, at: port.value)
    }

    /// The port and tenant whose quotas the last simulated packet's connection counts against.
    package mutating func chargedOwner(at port: PortIndex) -> ConnectionOwner {
        // Prefer the simulation's ingress to `port`, because the packet may be on its way back from a service chain.
        let sender = ingress ?? port
        return fabric.owner(
            of: sender, serving: portRecords[Int(sender.value)].side == .outside ? soleDelivery?.port : nil)
    }

    private mutating func explainTracking(_ packet: borrowing SimulatedPacket, at port: PortIndex) -> (
        text: String?, refusal: Shortage?
    ) {
        walk(packet, at: port)
        let (hasRows, isDelivered) = (isKnownConnection && !packet.key.isSYN, !verdict.outputs.isEmpty)
        guard isDelivered,
            !verdict.connections.isEmpty || !verdict.translations.isEmpty || tracksRoute(of: packet, at: port)
        else { return (nil, nil) }
        var obstacle: TrackingObstacle?
        if !packet.key.isTrackable {
            obstacle = .otherPacket
        } else if let zone = scope.zones[portRecords[Int(port.value)].tag] {
            obstacle = attempt(packet, at: port, zone, Assumption(role: .opening))
            if let shortage = verdict.shortage { return (nil, shortage) }
            if obstacle == nil, verdict.tracking == nil { obstacle = .equalRoutes }
            if obstacle == nil, hasRows { obstacle = .earlierPacket }
        } else if !scope.missingKernelFeatures.isEmpty, fabric.isTrackable(port) {
            let features = scope.missingKernelFeatures.joined(separator: " and ")
            return ("slow path: the node tracks the connection, because this host's kernel lacks \(features)", nil)
        } else {
            obstacle = .port
        }
        if let obstacle { return ("slow path: the node tracks the connection, because \(obstacle.rawValue)", nil) }
        var detail = ""
        if !verdict.logs.isEmpty {
            detail = ", and the node logs its first packet"
        } else if !verdict.isCacheable, verdict.tracking?.block.map({ state.isCrowded($0) }) != true {
            let isBalanced = verdict.learned.contains { if case .balance = $0 { true } else { false } }
            detail = isBalanced ? ", and the node chooses its pool member" : ", and the node counts it for a quota"
        }
        if let block = verdict.tracking?.block {
            let ports = PortRange(block.ports.lowerBound, block.ports.upperBound)
            detail += "; its SNAT port is not the one above, but one of the lent block \(ports)"
        }
        return ("fast path: the datapath tracks the connection" + detail, nil)
    }
}
