// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Wire

/// Clients that have moved to another edge, as at the failover of an uplink or an L2 gateway. The new edge's zone lacks their
/// older connections, so it can't translate them, or keep new connections from taking their tuples.
extension Simulator {
    /// Whether the last simulated opening is translated, and shares a tuple with a connection that another port owns.
    mutating func meetsMovedConnection(at port: PortIndex) -> Bool {
        if isExternalDatagram, let use = verdict.translations.first {
            return state.owner(of: use.original, in: use.zone).map { $0 != fabric.trackingID(of: port) } == true
        }
        for use in verdict.translations {
            if hasOtherOwner(use.original, in: use.zone, than: port) { return true }
            if hasOtherOwner(use.reply, in: use.zone, than: port) { return true }
        }
        return false
    }

    /// Finds the router whose translation a reply lacks, if its client has moved to `port` while another port's entry still
    /// owns the connection. The reply is untranslated, so it must not be delivered as it is. Call this after simulating the
    /// request as the server received it.
    mutating func routerOfMovedReply(_ reply: ConnectionTuple, to port: PortIndex) -> Tag? {
        var routers = verdict.translations.map(\.zone)
        for case .translation(_, let zone) in verdict.missed { routers.append(zone) }
        return routers.first { hasOtherOwner(reply, in: $0, than: port) }
    }

    /// Whether translation rows of an earlier connection still have the tuple of the last simulated opening, at a port that
    /// other edges can replace. Rows must then own the new connection too. An entry would exist only at this edge, so another
    /// edge would translate the new connection's packets by the old rows.
    mutating func followsRows(at port: PortIndex) -> Bool {
        guard portRecords[Int(port.value)].isRouter, let use = verdict.translations.first else { return false }
        return state.translation(use.original, zone: use.zone)?.side == .original
            && (use.isExternal || !fabric.failoverPeers(of: port).isEmpty)
    }

    /// Whether the last simulated packet is UDP from outside to an announced VIP. Only the records can tell whether it begins a
    /// session, or continues one that has moved here from another host.
    private var isExternalDatagram: Bool {
        mutating get { original.ipProtocol == IPProtocol.udp && verdict.translations.first?.isExternal == true }
    }

    private func hasOtherOwner(_ tuple: ConnectionTuple, in router: Tag, than port: PortIndex) -> Bool {
        // A router's port to a host never reports another owner: each host's published ports are a separate frontend, and the
        // server's zone finds collisions between them.
        guard !fabric.ports[Int(port.value)].isOutside, let owner = state.owner(of: tuple, in: router) else {
            return false
        }
        return owner != fabric.trackingID(of: port)
    }

    /// Whether a client near this opening's source address may have moved here: another port owns connections from its subnet.
    /// Openings then get no flow, so that the node can check each against those connections. If the result is false, the flow
    /// may be limited to a source prefix that has no such connections.
    mutating func hasClientMoved(to port: PortIndex) -> Bool {
        let client = original.ipSource
        guard let router = verdict.translations.first?.zone,
            !portRecords[Int(port.value)].isOutside || isExternalDatagram, !has(client, port)
        else { return false }
        for length in Tag.clientPrefixLengths(client.family) {
            let clients = Tag.clients(around: client, length: length, of: router)
            if state.hasOwners(of: clients, besides: fabric.trackingID(of: port)) { continue }
            verdict.mask.includeSource(prefix: length)
            verdict.tags.append(clients)
            return false
        }
        return true
    }
}
