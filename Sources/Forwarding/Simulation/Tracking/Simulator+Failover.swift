// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Wire

/// Clients that have moved to another port, as at the failover of an uplink or an L2 gateway. The new port's zone lacks their
/// older connections, so it can neither translate these nor keep their servers and source ports apart from new ones.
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

    /// The router that has to translate a reply for a client that has moved to a port. The last simulated packet is the request
    /// as the server got it.
    mutating func routerOfMovedReply(_ reply: ConnectionTuple, to port: PortIndex) -> Tag? {
        var routers = verdict.translations.map(\.zone)
        for case .translation(_, let zone) in verdict.missed { routers.append(zone) }
        return routers.first { hasOtherOwner(reply, in: $0, than: port) }
    }

    /// Whether rows know an earlier connection with the tuple of the last simulated opening. If they stayed beside an entry, another
    /// edge would use them.
    mutating func followsRows(at port: PortIndex) -> Bool {
        guard portRecords[Int(port.value)].isRouter, let use = verdict.translations.first else { return false }
        return state.translation(use.original, zone: use.zone)?.side == .original
            && (use.isExternal || !fabric.failoverPeers(of: port).isEmpty)
    }

    /// Only the records can tell whether such a packet begins a session, or has moved here from another host.
    private var isExternalDatagram: Bool {
        mutating get { original.ipProtocol == IPProtocol.udp && verdict.translations.first?.isExternal == true }
    }

    private func hasOtherOwner(_ tuple: ConnectionTuple, in router: Tag, than port: PortIndex) -> Bool {
        // Each host's published ports are a frontend of their own, which the server's zone arbitrates.
        guard !fabric.ports[Int(port.value)].isOutside, let owner = state.owner(of: tuple, in: router) else {
            return false
        }
        return owner != fabric.trackingID(of: port)
    }

    /// Whether the node has to compare each opening like the last simulated one with such connections.
    /// Otherwise narrows the verdict to a prefix of clients that have none.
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
