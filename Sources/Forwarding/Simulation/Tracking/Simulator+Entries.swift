// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Topology
import Wire

/// What the node needs to know about entries and reservations. All methods but ``reservation`` overwrite the verdict.
extension Simulator {
    /// The path that an entry's requests take to their server.
    package struct EntryPath {
        package var server: PortIndex
        /// The requests' tuple as the server receives them, after NAT.
        package var delivered: ConnectionTuple
        package var rows: [PathRow]
        /// Whether replies may come in by any edge, as unconfirmed replies. See `Simulator+UnconfirmedReplies.swift`.
        package var acceptsAnyEdge = false
    }

    /// Where the requests of an entry go now.
    package enum EntryRoute {
        case delivered(EntryPath)
        /// The entry's NAT target is no longer valid, as when its server has left the pool. Carries the path to that server, if
        /// known.
        case retargeted(EntryPath?)
        /// Requests are dropped or wait. That may be temporary.
        case blocked
    }

    /// Simulates a request of an entry or reservation, to find where its requests go now.
    ///
    /// - Parameter tuple: the requests' tuple before NAT.
    package mutating func path(
        of tuple: ConnectionTuple, translated: ConnectionTuple, _ label: TrackingLabel, from port: PortIndex
    ) -> EntryRoute {
        let route = walkEntry(tuple, translated: translated, label, from: port)
        guard case .retargeted(nil) = route else { return route }
        // Try again, avoiding only hosts that are known to have failed. A lent port belongs to one uplink's SNAT address, so an
        // entry would otherwise count as retargeted as soon as that uplink's host is unreachable.
        avoidedHosts = .failed
        defer { avoidedHosts = .unreachable }
        return walkEntry(tuple, translated: translated, label, from: port)
    }

    private mutating func walkEntry(
        _ tuple: ConnectionTuple, translated: ConnectionTuple, _ label: TrackingLabel, from port: PortIndex
    ) -> EntryRoute {
        let request = SimulatedPacket(FlowKey(tuple, from: label.clientMAC, to: label.nextHopMAC))
        if label.isReservation {
            walk(request, at: port)
            // Ignore connection rows that this request would begin. A session that began with fragments has no row for its next
            // hop yet, and still counts as known.
            if !verdict.translations.isEmpty { verdict.connections.removeAll(where: \.isNew) }
            guard isKnownConnection, let delivery = soleDelivery else { return .blocked }
            return .delivered(
                EntryPath(server: delivery.port, delivered: delivery.key.tuple, rows: verdict.pathRows))
        }
        let found = walk(
            request, at: port, assuming: Assumption(role: .request, target: label.target, translated: translated))
        if found.obstacle == .otherTarget { return .retargeted(nil) }
        guard let delivery = soleDelivery else { return found.isServerRemoved ? .retargeted(nil) : .blocked }
        let anyEdge = acceptsAnyEdge(found, from: port, to: delivery)
        let now = clientCommit(to: delivery, in: 0, found.loan)?.label
        guard now?.target == label.target else { return .retargeted(nil) }
        let path = EntryPath(
            server: delivery.port, delivered: delivery.key.tuple, rows: verdict.pathRows, acceptsAnyEdge: anyEdge)
        if found.isServerRemoved { return .retargeted(path) }
        let hasSameServer =
            now?.peer == label.peer || anyEdge && hasChangedOnlyEdge(from: label.peer, to: delivery.port)
        return hasSameServer ? .delivered(path) : .blocked
    }

    /// The client's reservation for the last simulated packet; `nil` if it needs none.
    package var reservation: (tuple: ConnectionTuple, translated: ConnectionTuple, label: TrackingLabel)? {
        mutating get {
            let isPlain = isPlainFragmentedRequest && verdict.beginsConnection
            guard let delivery = isPlain ? soleDelivery : reservedDelivery, original.ipFragment != FragmentKind.later,
                !original.hasVLAN,
                original.ipProtocol == IPProtocol.tcp || original.ipProtocol == IPProtocol.udp
            else { return nil }
            var label = TrackingLabel(isClient: true, peer: TrackingLabel.reservationPeer)
            (label.clientMAC, label.nextHopMAC) = (original.etherSource, original.etherDestination)
            var translated = delivery.key.tuple
            // Reserve the tuple with the client's own source address. A floating IP replaces that address in all the client's
            // connections alike, so it doesn't affect which tuples collide.
            translated.source = original.ipSource
            return (original.tuple, translated, label)
        }
    }

    /// Whether the rules would drop or reject an entry's requests, if its connection had only the given rows.
    package mutating func isFiltered(
        _ tuple: ConnectionTuple, _ label: TrackingLabel, from port: PortIndex, knowing rows: [PathRow]
    ) -> Bool {
        borrowed = rows
        walk(SimulatedPacket(FlowKey(tuple, from: label.clientMAC, to: label.nextHopMAC)), at: port)
        returnBorrowedRows()
        return verdict.drop == .filtered || verdict.drop == .filterRejected
    }

    /// Whether the last simulated packet is forwarded by rows that all exist.
    package var isKnownConnection: Bool {
        mutating get {
            // A row that a dropped datagram has left doesn't count as known: it admits nothing until that datagram's receiver has
            // sent one.
            !verdict.outputs.isEmpty && !verdict.beginsConnection
                && !verdict.connections.contains(where: \.opensBlocked)
                && !(verdict.connections.isEmpty && verdict.translations.isEmpty)
        }
    }

    /// The hints for a query: the zones that may hold the owner's entry of the connection in which `port` sends the packet
    /// `sent`.
    ///
    /// - Parameter edge: see ``TrackingLabel/edge``.
    package mutating func ownerHints(for sent: FlowKey, at port: PortIndex, edge: UInt32? = nil) -> [EntryQuery.Hint] {
        let record = portRecords[Int(port.value)]
        var hints = [EntryQuery.Hint(port: record.tunnelKey, sent.tuple)]
        _ = walk(SimulatedPacket(sent), at: port, assuming: Assumption(role: .reply, edge: edge))
        if let back = soleDelivery {
            hints.append(EntryQuery.Hint(port: portRecords[Int(back.port.value)].tunnelKey, back.key.tuple))
        } else if let wait = verdict.wait {
            // The reply waits for the MAC of a client behind a router's port, so name that port's zone.
            hints.append(EntryQuery.Hint(port: portRecords[Int(wait.port.value)].tunnelKey, key.tuple))
        }
        if let edge, let last = hints.last, last.port != edge { hints.append(EntryQuery.Hint(port: edge, last.tuple)) }
        let tenant = fabric.path(port).device.tenant
        for router in fabric.topology.outsideRouters where router.path.tenant == tenant {
            hints.append(EntryQuery.Hint(port: router.outsideKey, sent.tuple))
        }
        return Array(hints.prefix(EntryQuery.maxHints))
    }

    /// For a connection that rows own, finds the port where its request came in, and the request's header at that port, by
    /// simulating a reply.
    ///
    /// - Parameter request: the request as the server receives it, after NAT.
    package mutating func sender(of request: FlowKey, to server: PortIndex) -> (port: PortIndex, request: FlowKey)? {
        walk(SimulatedPacket(request.reply), at: server)
        // The reply waits for the MAC of a client behind a router's port. Return that port, with a zero MAC for the client.
        if let wait = verdict.wait {
            let port = portRecords[Int(wait.port.value)]
            return (wait.port, FlowKey(key.tuple.reversed, from: .zero, to: port.mac))
        }
        guard isKnownConnection, verdict.translations.contains(where: \.isReturn), let back = soleDelivery
        else { return nil }
        var sent = back.key.reply
        if sent.etherDestination == Transit.replyMAC { sent.etherDestination = Transit.mac }
        return (back.port, sent)
    }

    /// Finds the port where the request of a translation row came in, by simulating a reply. Then simulates the request from that
    /// port, and returns `nil` unless existing rows forward it.
    ///
    /// - Parameter routerPort: any port of the translating router, or its port to this host for a published connection.
    package mutating func origin(of request: ConnectionTuple, routerPort: PortIndex) -> PortIndex? {
        let port = portRecords[Int(routerPort.value)]
        var origin = (port: routerPort, request: FlowKey(request, from: Transit.hostMAC, to: port.mac))
        if !port.isOutside {
            simulateGenerated(
                SimulatedPacket(FlowKey(request.reversed, from: port.mac, to: .zero)), leaving: routerPort,
                isRouted: true)
            guard let found = soleDelivery, verdict.outputs[0].destination == .local(found.port) else { return nil }
            origin = (found.port, found.key.reply)
        }
        walk(SimulatedPacket(origin.request), at: origin.port)
        return isKnownConnection ? origin.port : nil
    }
}

extension Verdict {
    /// The rows that a request has read or would begin.
    package var pathRows: [PathRow] {
        translations.map(PathRow.translation) + connections.map { .connection($0.tuple, zone: $0.zone) }
    }
}
