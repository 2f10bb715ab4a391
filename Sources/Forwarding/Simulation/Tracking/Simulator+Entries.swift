// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Topology
import Wire

/// Simulations that find the path and the owner of an existing connection. The functions simulate packets of their own, so a
/// caller that still needs its packet's verdict must simulate that packet again. The properties only read the verdict.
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
        /// The rules no longer make the NAT choice that the entry's label names, for example because its server has left the
        /// pool. Carries the path to the entry's server, if known, so that a hand-over can still make the connection's rows.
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
        // Try again, and this time also use routes by hosts that are only suspected. A loan's port belongs to one uplink's
        // SNAT address, so a route by another uplink changes the NAT. A mere suspicion would then end the connection.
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
            // Ignore connection rows that don't exist yet if the request is translated. A UDP session that began with
            // fragments has a translation row, but not yet the row that pins its ECMP next hop, and would be reported as
            // blocked.
            if !verdict.translations.isEmpty { verdict.connections.removeAll(where: \.isNew) }
            guard isKnownConnection, let delivery = soleDelivery else { return .blocked }
            let hasSNAT = label.hasLentPort || label.target == TrackingLabel.rowsTarget
            return .delivered(
                EntryPath(
                    server: delivery.port, delivered: delivery.key.tuple, rows: verdict.pathRows,
                    acceptsAnyEdge: hasSNAT))
        }
        let found = walk(
            request, at: port, assuming: Assumption(role: .request, target: label.target, translated: translated))
        if found.obstacle == .otherTarget { return .retargeted(nil) }
        guard let delivery = soleDelivery else { return found.isServerRemoved ? .retargeted(nil) : .blocked }
        let anyEdge = acceptsAnyEdge(found, from: port, to: delivery)
        let now = clientCommit(to: delivery, in: 0, found)?.label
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
            var label = TrackingLabel(isClient: true, peer: TrackingLabel.reservationPeer)
            (label.clientMAC, label.nextHopMAC) = (original.etherSource, original.etherDestination)
            if let use = translationInPlaceOfBlock, original.ipFragment != FragmentKind.later,
                !original.hasVLAN
            {
                // If the packet has matched an entry, copy that entry's target. Any target but `rowsTarget` tells
                // `spreadHash()` that the connection began on the fast path. Without it, a hand-over would change the ECMP
                // hash, and so the route.
                label.target = original.trackingMatch?.label.target ?? TrackingLabel.rowsTarget
                var translated = original.tuple
                (translated.source, translated.sourcePort) = (use.reply.destination, use.reply.destinationPort)
                // A connection with a loan needs no new reservation. Flows rewrite its source, so its existing entry has no
                // NAT.
                return TrackingLabel.isLoan(target: label.target) ? nil : (original.tuple, translated, label)
            }
            let isPlain = isPlainFragmentedRequest && verdict.beginsConnection
            guard let delivery = isPlain ? soleDelivery : reservedDelivery, original.ipFragment != FragmentKind.later,
                !original.hasVLAN,
                original.ipProtocol == IPProtocol.tcp || original.ipProtocol == IPProtocol.udp
            else { return nil }
            var translated = delivery.key.tuple
            // Reserve the tuple with the client's own source address. A floating IP replaces that address in all the client's
            // connections alike, so it doesn't affect which tuples collide.
            translated.source = original.ipSource
            return (original.tuple, translated, label)
        }
    }

    /// Whether the rules would drop or reject an entry's requests, given the `rows` that its record lists. A firewall that
    /// has joined the path since then has no row among them, so it judges the request as a new connection.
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
            // A datagram that its receiver's security group drops still leaves a row, for UDP hole punching. That row doesn't
            // count as known, because it admits nothing until the receiver has sent a datagram in the other direction.
            !verdict.outputs.isEmpty && !verdict.beginsConnection
                && !verdict.connections.contains(where: \.opensBlocked)
                && !(verdict.connections.isEmpty && verdict.translations.isEmpty)
        }
    }

    /// The hints for a query: the zones that may hold the owner's entry of the connection in which `port` sends the packet
    /// `sent`.
    ///
    /// - Parameter edge: the tunnel key of the edge where the connection came in, if the server's entry names one.
    package mutating func ownerHints(for sent: FlowKey, at port: PortIndex, edge: UInt32? = nil) -> [EntryQuery.Hint] {
        let record = portRecords[Int(port.value)]
        var hints = [EntryQuery.Hint(port: record.tunnelKey, sent.tuple)]
        _ = walk(SimulatedPacket(sent), at: port, assuming: Assumption(role: .reply, edge: edge))
        if let back = soleDelivery {
            hints.append(EntryQuery.Hint(port: portRecords[Int(back.port.value)].tunnelKey, back.key.tuple))
        } else if let wait = verdict.wait {
            // The simulated reply has stopped at a router's port, because the next hop's MAC isn't resolved. The client is
            // behind that port, so its entry may be in that port's zone.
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
        // The simulated reply has stopped at a router's port, because the next hop's MAC isn't resolved. The client is behind
        // that port, so return the port, with zero for the request's unknown source MAC.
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
    /// The translation and connection rows that the simulated request has matched or would create.
    package var pathRows: [PathRow] {
        translations.map(PathRow.translation) + connections.map { .connection($0.tuple, zone: $0.zone) }
    }
}
