// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Topology
import Wire

/// Outbound connections whose replies may come in by any edge. Only the client's zone has their state: an edge forwards whatever the
/// rules allow as a reply, and that zone delivers it if it knows the connection.
///
/// These are the connections with a lent SNAT port, and those without stateful NAT that leave a router with several edges and go
/// from an ephemeral source port to a lower destination port. The test of port numbers keeps the requests of nearly all inbound
/// connections from being taken for replies.
extension Simulator {
    /// Whether the last simulated request belongs to an outbound connection whose replies may come in by any edge.
    mutating func acceptsAnyEdge(_ found: Assumption, from client: PortIndex, to delivery: Delivery) -> Bool {
        if found.lentTarget != nil { return true }
        return verdict.translations.isEmpty && !found.readsTranslations
            && !portRecords[Int(client.value)].isRouter && fabric.isNamedEdge(delivery.port, hasNAT: false)
            && hasClientPorts(original, asReply: false)
    }

    /// Whether an outbound connection that now leaves by `exit` can keep its entry, although the label names another port, with
    /// the tunnel key `key`. It can if that port is on the same router or has been removed, because only the route has changed.
    mutating func hasChangedOnlyEdge(from key: UInt32, to exit: PortIndex) -> Bool {
        portRecords[Int(exit.value)].isRouter
            && fabric.port(ofKey: key).map { fabric.device(of: $0) == fabric.device(of: exit) } != false
    }

    /// Whether the TCP or UDP ports look like those of an outbound connection: ephemeral (32,768 or above) at the client, and
    /// lower at the server. An edge without state relies on this to tell replies from inbound requests.
    mutating func hasClientPorts(_ packet: FlowKey, asReply: Bool) -> Bool {
        let ephemeral = PortRange(Self.firstFreePort, .max)
        return readPort(packet.sourcePort, isSource: true, in: ephemeral) != asReply
            && readPort(packet.destinationPort, isSource: false, in: ephemeral) == asReply
    }

    /// Whether a packet without an entry may be an unconfirmed reply, judging by its edge and port numbers. Doesn't consider
    /// lent ports.
    mutating func mayBeUnconfirmedReply(_ packet: FlowKey, at port: PortIndex) -> Bool {
        !packet.isSYN && packet.destinationPort >= Self.firstFreePort
            && packet.sourcePort < Self.firstFreePort && fabric.isNamedEdge(port, hasNAT: false)
    }

    /// Simulates a packet without an entry as an unconfirmed reply. Returns whether the caller should use the verdict. Either
    /// way, the verdict keeps the previous simulation's mask and tags, because what that simulation read has led to this one.
    @inline(never)
    mutating func attemptUnconfirmedReply(_ packet: borrowing SimulatedPacket, at port: PortIndex, _ zone: UInt16)
        -> Bool
    {
        let (mask, tags) = (verdict.mask, verdict.tags)
        let obstacle = attempt(packet, at: port, zone, Assumption(role: .reply, isUnconfirmed: true))
        verdict.mask.formUnion(mask)
        addTags(tags)
        readFlags()
        // Accept a verdict that waits for the client's MAC only if the packet is for a lent port. Otherwise a port scan could
        // fill the neighbor resolution queue behind a firewall.
        return obstacle == nil && verdict.tracking?.role == .reply || verdict.wait != nil && meetsLentPort(packet.key)
    }

    /// Checks the last simulated unconfirmed reply: a request of the client with the reverse tuple must leave where the reply
    /// came in. Without this check, a packet with a forged source could reach one of the client's other connections.
    mutating func answersOutboundRequest(_ found: Assumption, from edge: PortIndex, to client: Delivery) -> Bool {
        guard found.lentTarget != nil || !found.readsTranslations && hasClientPorts(original, asReply: true) else {
            return false
        }
        let saved = (verdict: verdict, original: original, key: key, written: written)
        var trip = RoundTrip(client: client.port, request: client.key.reply, steps: current.ruleSteps)
        if let block = found.block { trip.request.ipSource = block.client }
        let assumption = Assumption(
            role: .request, target: found.lentTarget ?? 0, isUnconfirmed: true, block: found.block)
        let request = walk(trip.request, at: client.port, assumption, &trip)
        var isAnswer = false
        if request.obstacle == nil, let sent = delivery, acceptsAnyEdge(request, from: client.port, to: sent) {
            isAnswer =
                sent.key.tuple == saved.original.tuple.reversed
                && (found.lentTarget != nil || sent.port == edge || fabric.failoverPeers(of: edge).contains(sent.port))
                && saved.verdict.connections.allSatisfy { use in verdict.connections.contains { $0.zone == use.zone } }
        }
        (verdict, original, key, written) = saved
        (current.ingressPort, current.ruleSteps) = (edge.value, trip.steps)
        var read = FlowMask()
        read.bits = trip.mask.bits.reversed
        verdict.mask.formUnion(read)
        addTags(trip.tags)
        return isAnswer
    }
}
