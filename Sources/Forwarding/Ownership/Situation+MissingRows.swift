// SPDX-License-Identifier: Apache-2.0

/// Packets whose verdict may be wrong without rows that another host has.
extension Situation {
    /// Decides whether to query the other hosts before the packet creates rows.
    ///
    /// - Parameter doubt: a reason to distrust rows that the simulation has found or proposed.
    package func ruleBeforeLearning(doubt: Ruling.Reason?) -> Ruling {
        let reason: Ruling.Reason? =
            if let doubt {
                doubt
            } else if picksUp {
                .picksUp
            } else if mayRepeatConnection {
                .nodeStarting
            } else if answersUnknownSYN {
                .unknownSYN
            } else if lacksState, rows.contains(.delivered) {
                .mayBeReply
            } else if entry != nil, packet != .syn, rows.contains(.missing) {
                .rowsBehindEntry
            } else {
                nil
            }
        return reason.map { Ruling(.query, because: $0) } ?? Ruling(.proceed, because: .rowsOwn)
    }

    /// What entries and records tell about the NAT of a packet's connection.
    package struct NATEvidence: Sendable {
        /// Facts from the record of the connection in which the packet's sender is the server.
        package struct ServerRecord: Sendable {
            package var hasNAT: Bool
            package var isOwnedByRows: Bool
            package var isHalfOpen: Bool

            package init(hasNAT: Bool, isOwnedByRows: Bool, isHalfOpen: Bool) {
                (self.hasNAT, self.isOwnedByRows, self.isHalfOpen) = (hasNAT, isOwnedByRows, isHalfOpen)
            }
        }

        package var record: ServerRecord?
        /// Whether the label of the server's entry names a claimant, which means that the client's side may apply NAT.
        package var namesOwner = false
        /// Whether the packet would create a new translation row for a connection that was just handed over. The hand-over's
        /// record has then reached this host before its rows, and a new row could translate differently than they do.
        package var repeatsHandOver = false
        /// Whether the packet is a reply that can't make its detour, because the edge where its connection came in is
        /// disabled, unbound or unreachable. The reply then needs rows, which only that edge's host may have.
        package var hasLostEdge = false
        /// Whether the rows translate differently than the client's reservation.
        package var contradictsReservation = false

        package init() {}
    }

    /// Decides whether to forward or drop a packet that has already waited for a query, or can't wait. Its rows may still be
    /// missing, because a stalled host can take longer to send them than a packet waits.
    package func ruleBeforeForwarding(_ evidence: @autoclosure () -> NATEvidence) -> Ruling {
        let safe = Ruling(.proceed, because: .rowsOwn)
        let distrustsRows = isBehind && entry?.isReservation == true && packet != .syn
        guard lacksState || picksUp || distrustsRows else { return safe }
        let evidence = evidence()
        if isTCP, rows.contains(.delivered), lacksState || picksUp, hasKnownNAT(evidence) {
            return Ruling(.drop, because: .lacksKnownNAT)
        }
        // A node that has just started may so far have only the rows of an earlier connection with the same ports. The
        // reservation in conntrack has the current connection's NAT, so if the rows disagree, drop the packet rather than
        // mistranslate it.
        if distrustsRows, evidence.contradictsReservation { return Ruling(.drop, because: .nodeStarting) }
        let isReplyWithoutRows =
            isReply && (entry?.isReservation == true || evidence.hasLostEdge) && lacksState
            && rows.isDisjoint(with: [.knownTranslation, .knownConnection])
        if replication.contains(.hasSilentHost), picksUp || isReplyWithoutRows {
            return Ruling(.drop, because: .hostSilent)
        }
        if replication.contains(.starting), picksUp { return Ruling(.drop, because: .nodeStarting) }
        return safe
    }

    /// Whether a TCP segment that lacks rows belongs to a connection with NAT. Forwarded untranslated, the segment would make its
    /// receiver send a reset.
    private func hasKnownNAT(_ evidence: NATEvidence) -> Bool {
        guard isReply, let entry, !entry.isClient else { return evidence.repeatsHandOver }
        let hasSYN = packet == .syn || packet == .synACK
        guard entry.isReservation else {
            if rows.contains(.knownTranslation) || !evidence.namesOwner { return false }
            return evidence.record?.hasNAT ?? !rows.contains(.knownConnection)
        }
        // The record shows that the connection has no NAT, so forward the reply: some routers report a missing translation
        // row even if they didn't translate the request. For a SYN or SYN-ACK, trust only a half-open record, because any
        // other may be of an earlier connection.
        if let record = evidence.record, record.isOwnedByRows, !record.hasNAT, !hasSYN || record.isHalfOpen {
            return false
        }
        return hasSYN || !rows.contains(.knownTranslation)
    }

    /// Whether the packet is dropped or rejected only because its connection is unknown here.
    package var isUnknownConnection: Bool { lacksState && !rows.contains(.delivered) }

    /// Decides whether a router or firewall may reject a packet of an unknown connection, or must drop it silently. A reset must
    /// not end a connection whose rows are on an unresponsive host.
    package func ruleBeforeRejecting() -> Ruling {
        guard isTCP, packet != .syn else { return Ruling(.proceed, because: .unknownConnection) }
        // The SYN-ACK may have arrived before the rows that its SYN created on another host. The server will retransmit it.
        if packet == .synACK { return Ruling(.drop, because: .unknownSYN) }
        if isBehind { return Ruling(.drop, because: .nodeStarting) }
        if replication.contains(.hasSilentHost) { return Ruling(.drop, because: .hostSilent) }
        return Ruling(.proceed, because: .unknownConnection)
    }
}
