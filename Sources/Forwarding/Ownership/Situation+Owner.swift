// SPDX-License-Identifier: Apache-2.0

/// Which entry or rows own a packet's connection.
extension Situation {
    /// Why a client's entry can't carry a packet.
    package enum Obstacle: CaseIterable, Sendable { case otherServer, other }

    package func ruleOnEntry(_ obstacle: Obstacle?) -> Ruling {
        switch (entry, obstacle) {
        case (.server, _), (.client, nil): Ruling(.proceed, because: .entryOwns)
        // A SYN or a datagram may go to the new server. Rows reset a segment, unless its server still serves.
        case (.client, .otherServer) where packet == .syn || packet == .datagram:
            Ruling(.removeEntry, because: .serverChanged)
        case (.client, _): Ruling(.handOverEntry, because: .entryObstructed)
        case (.clientReservation, _), (.serverReservation, _): Ruling(.proceed, because: .rowsOwn)
        case (nil, _) where packet == .syn: Ruling(.proceed, because: .opens)
        case (nil, _): Ruling(.restoreEntry, because: .noEntry)
        }
    }

    /// The port whose entry owns the connection of a packet that came in by another one.
    package enum FormerOwner: CaseIterable, Sendable {
        /// The packet's source is that port's own address, which can't move.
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

    /// Whether an entry without a record here may own the connection. A datagram that rows let through usually begins its own.
    package var mayHaveUnknownOwner: Bool {
        lacksState || picksUp || answersUnknownSYN || rows.contains(.missing) && (isFirstFragment || entry != nil)
    }

    /// The record of a packet that rows have decided.
    package struct Record: Sendable {
        /// Who owns the recorded connection.
        package enum Owner: CaseIterable, Sendable { case entry, rows }

        /// `nil` without a record.
        package var owner: Owner?
        /// Whether this host lacks rows that the record lists.
        package var lacksRows = false
        /// Whether no entry could carry the packet, so that one that owns the connection has to hand it over.
        package var needsRows = false
        /// Whether the port's zone has an entry with the packet's tuple, even if that didn't accept the packet.
        package var hasLocalEntry = false
        /// See ``Situation/mayHaveMoved(hasOtherEdges:)``.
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
        /// How the record compares with the entry of a server.
        package enum Match: CaseIterable, Sendable { case noRecord, sameOwner, otherOwner }

        /// The entry of the error's sender. A client's entry that has ended doesn't count.
        package var entry: Entry?
        package var match = Match.noRecord
        /// Whether the connection may have come in by another edge of the router.
        package var hasOtherEdges = false
        /// Whether the error passes without NAT, and its connection may use any edge. Any rows are then as good as its own.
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
        // The record of a connection that may use any edge doesn't name the server's port, but lends its rows.
        case .server where quoted.match == .sameOwner || quoted.match == .noRecord && quoted.hasBorrowedRows:
            return confirmedOnce
        case .server: return Ruling(.require, because: .recordMissing)
        }
    }
}
