// SPDX-License-Identifier: Apache-2.0

/// Which entry or rows own a packet's connection.
extension Situation {
    /// Why a client's entry can't carry a packet.
    package enum Obstacle: CaseIterable, Sendable { case otherServer, other }

    package func ruleOnEntry(_ obstacle: Obstacle?) -> Ruling {
        switch (entry, obstacle) {
        case (.server, _), (.client, nil): Ruling(.proceed, because: .entryOwns)
        // The rules now choose another server than the entry's. A SYN or a UDP datagram can start over there. Other TCP segments
        // cause a hand-over, and rows then reset the connection unless its old server is still in service.
        case (.client, .otherServer) where packet == .syn || packet == .datagram:
            Ruling(.removeEntry, because: .serverChanged)
        case (.client, _): Ruling(.handOverEntry, because: .entryObstructed)
        case (.clientReservation, _), (.serverReservation, _): Ruling(.proceed, because: .rowsOwn)
        case (nil, _) where packet == .syn: Ruling(.proceed, because: .opens)
        case (nil, _): Ruling(.restoreEntry, because: .noEntry)
        }
    }

    /// The state of the port whose entry owns a connection, when a packet of that connection comes in by another port.
    package enum FormerOwner: CaseIterable, Sendable {
        /// The packet's source address belongs to that port itself, so the client can't have moved. The source counts as
        /// forged, and the packet must not take the connection away from its entry.
        case ownsAddress
        case onThisHost
        case onRunningHost
        /// The port is gone or unbound, or its host is stopped or suspected.
        case unreachable
    }

    package func ruleOnFormerOwner(_ owner: FormerOwner, mayWait: Bool) -> Ruling {
        switch owner {
        case .ownsAddress: Ruling(.proceed, because: .forgedSource)
        case .onThisHost: Ruling(.takeOver, because: .clientMoved)
        case .onRunningHost where mayWait: Ruling(.require, because: .clientMoved)
        case .onRunningHost, .unreachable: Ruling(.takeOver, because: .ownerSilent)
        }
    }

    /// Whether a TCP connection may have changed its edge before it got a record.
    ///
    /// - Parameter hasOtherEdges: whether the packet's port is one of several edges of a router.
    package func mayHaveMoved(hasOtherEdges: @autoclosure () -> Bool) -> Bool {
        isTCP && beginsConnection && hasOtherEdges()
    }

    /// Whether the packet looks like part of an existing connection, which an entry may own although its record hasn't
    /// reached this host. A UDP datagram that is forwarded correctly by new rows doesn't count: it usually starts a new
    /// session.
    package var mayHaveUnknownOwner: Bool {
        lacksState || picksUp || answersUnknownSYN || rows.contains(.missing) && (isFirstFragment || entry != nil)
    }

    /// What this host knows about a connection's record, after simulating one of its packets with rows.
    package struct Record: Sendable {
        /// Who owns the recorded connection.
        package enum Owner: CaseIterable, Sendable { case entry, rows }

        /// What the record says owns the connection; `nil` if this host has no record of it.
        package var owner: Owner?
        /// Whether this host lacks rows that the record lists.
        package var lacksRows = false
        /// Whether the packet can only travel by rows, as a fragment does. If an entry owns its connection, that entry must
        /// then hand the connection over.
        package var needsRows = false
        /// Whether the port's zone has an entry with the packet's tuple, even if that didn't accept the packet.
        package var hasLocalEntry = false
        /// Whether the packet is TCP and would create rows at one of a router's several edges. Its connection may then have begun
        /// at another edge, and have no record yet.
        package var mayHaveMoved = false
        /// Whether the packet has waited for the other hosts already.
        package var hasQueried = false

        package init(owner: Owner?) { self.owner = owner }
    }

    package func ruleOnRecord(_ record: Record) -> Ruling {
        if record.owner == .entry { return Ruling(.require, because: .ownedElsewhere) }
        if record.hasQueried {
            let awaitsRows = record.owner == .rows && record.lacksRows
            return awaitsRows
                ? Ruling(.queryAgain, because: .rowsOfHandOverMissing) : Ruling(.proceed, because: .rowsOwn)
        }
        guard record.needsRows, rows.contains(.missing) else { return Ruling(.proceed, because: .rowsOwn) }
        if record.mayHaveMoved { return Ruling(.queryAgain, because: .mayHaveMoved) }
        if record.hasLocalEntry { return Ruling(.queryAgain, because: .rowsBehindEntry) }
        return Ruling(.proceed, because: .rowsOwn)
    }

    /// What is known about the connection that an ICMP error quotes. No entry carries such an error: it borrows a record's rows.
    package struct QuotedConnection: Sendable {
        /// Whether the connection's record names the same claimant as the server's entry does.
        package enum Match: CaseIterable, Sendable { case noRecord, sameOwner, otherOwner }

        /// The entry of the error's sender. A client's entry that has ended doesn't count.
        package var entry: Entry?
        package var match = Match.noRecord
        /// Whether the connection may have come in by another edge of the router.
        package var hasOtherEdges = false
        /// Whether the ICMP error comes in at one of a router's several edges, matches a server's entry that names no other
        /// claimant than the port itself, and is forwarded without NAT. The rows of any connection with that tuple would
        /// forward it the same way, so it needs no query.
        package var isPlainAtEdge = false
        package var hasBorrowedRows = false
        package var hasQueried = false

        package init(entry: Entry?) { self.entry = entry }
    }

    package static func ruleOnError(_ quoted: QuotedConnection) -> Ruling {
        let (known, confirm) = (Ruling(.proceed, because: .rowsOwn), Ruling(.queryAgain, because: .recordMayBeOutdated))
        let confirmedOnce = quoted.hasQueried ? known : confirm
        switch quoted.entry {
        case .client: return Ruling(.proceed, because: .entryOwns)
        case .clientReservation: return quoted.hasOtherEdges ? confirmedOnce : known
        case nil: return quoted.hasOtherEdges || quoted.hasBorrowedRows ? confirmedOnce : known
        case .serverReservation: return quoted.hasBorrowedRows ? confirmedOnce : known
        case .server where quoted.isPlainAtEdge: return known
        // `noRecord` with borrowed rows also counts as a match. If replies may come in by any edge, the record is filed under
        // the router instead of the server's port. `match` searches only by port and misses it, but the simulation has found
        // it.
        case .server where quoted.match == .sameOwner || quoted.match == .noRecord && quoted.hasBorrowedRows:
            return confirmedOnce
        case .server: return Ruling(.require, because: .recordMissing)
        }
    }
}
