// SPDX-License-Identifier: Apache-2.0

/// A packet thread's next action for a simulated packet, such as forwarding it or querying other hosts first, and the reason.
package struct Ruling: Hashable, Sendable {
    /// What the packet thread does next.
    package enum Action: Sendable {
        /// Go on with the simulation's verdict.
        case proceed
        /// Remove the local entry, and look the packet up again.
        case removeEntry
        /// Hand the local entry's connection to rows, and look the packet up again.
        case handOverEntry
        /// Restore the local entry, if a record describes one.
        case restoreEntry
        /// Make rows from the record. The entry at a port of this host hands its connection over first.
        case takeOver
        /// Hold the packet and query the other hosts. If a recent query for the same state found nothing, don't ask again, so
        /// that the packets of an unknown connection don't each wait for a query.
        case query
        /// Like `query`, but ask even if a recent query found nothing, because another host may have gained the state since
        /// then.
        case queryAgain
        /// Hold the packet and query the other hosts. Drop the packet if it can't be held.
        case require
        /// Drop the packet silently. Its sender repeats it.
        case drop
    }

    /// Why an action was chosen. Traces print these texts after the word "because".
    package enum Reason: String, CaseIterable, Sendable {
        case entryOwns = "a conntrack entry owns the connection"
        case rowsOwn = "this host knows all that the packet needs"
        case opens = "the packet opens a connection"
        case noEntry = "the port's zone has no entry for the packet"
        case serverChanged = "the connection's server has changed"
        case entryObstructed = "the datapath can no longer track the connection"
        case forgedSource = "the source address belongs to another port"
        case clientMoved = "the client has moved from another port"
        case ownerSilent = "the client has moved from a host that doesn't reply"
        case ownedElsewhere = "an entry owns the connection, and can't carry this packet"
        case mayHaveMoved = "the connection may have come in by another edge during its handshake"
        case recordMayBeOutdated = "the known state may be that of an earlier connection with the same ports"
        case recordMissing = "the sender's entry has no record on this host yet"
        case rowsOfHandOverMissing = "the rows of the connection's hand-over haven't arrived yet"
        case rowsEnding = "the rows have seen the end of a connection with the same ports"
        case rowsOutdated = "the request has moved to another edge, and its rows may be outdated"
        case mayCollide = "another host may have given the same source port to another connection"
        case picksUp = "the packet would begin a NAT mapping in the middle of a TCP connection"
        case nodeStarting = "this node hasn't synchronized with the other hosts yet"
        case unknownSYN = "the packet answers a SYN that this host doesn't know"
        case mayBeReply = "the packet may be a reply that needs NAT"
        case rowsBehindEntry = "the packet has a conntrack entry, but lacks rows"
        case unknownConnection = "no row on this host lets the packet through"
        case lacksKnownNAT = "the packet would leave without its connection's NAT"
        case hostSilent = "a silent host may have the connection's rows"
    }

    package let action: Action
    package let reason: Reason

    package init(_ action: Action, because reason: Reason) { (self.action, self.reason) = (action, reason) }

    /// Whether the packet waits for other hosts.
    package var waits: Bool { action == .query || action == .queryAgain || action == .require }
}
