// SPDX-License-Identifier: Apache-2.0

/// Packets whose verdict may be wrong without rows that another host has.
extension Situation {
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
        /// The record of a server's connection.
        package struct ServerRecord: Sendable {
            package var hasNAT: Bool
            package var isOwnedByRows: Bool
            package var isHalfOpen: Bool

            package init(hasNAT: Bool, isOwnedByRows: Bool, isHalfOpen: Bool) {
                (self.hasNAT, self.isOwnedByRows, self.isHalfOpen) = (hasNAT, isOwnedByRows, isHalfOpen)
            }
        }

        package var record: ServerRecord?
        /// Whether the server's entry names an owner that may translate.
        package var namesOwner = false
        /// Whether a new translation has the tuple of a recent hand-over, whose record has overtaken its rows.
        package var repeatsHandOver = false
        /// Whether the server's entry names an edge whose host has failed.
        package var hasLostEdge = false
        /// Whether the rows translate differently than the client's reservation.
        package var contradictsReservation = false

        package init() {}
    }

    /// For a packet that has waited, or may not. A stalled host can take longer to send rows than a packet waits.
    package func ruleBeforeForwarding(_ evidence: @autoclosure () -> NATEvidence) -> Ruling {
        let safe = Ruling(.proceed, because: .rowsOwn)
        let distrustsRows = isBehind && entry?.isReservation == true && packet != .syn
        guard lacksState || picksUp || distrustsRows else { return safe }
        let evidence = evidence()
        if isTCP, rows.contains(.delivered), lacksState || picksUp, hasKnownNAT(evidence) {
            return Ruling(.drop, because: .lacksKnownNAT)
        }
        // The first table to arrive may have the rows of an earlier connection with the same ports.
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

    /// Whether a TCP segment that lacks rows belongs to a translated connection. Its receiver would reset that.
    private func hasKnownNAT(_ evidence: NATEvidence) -> Bool {
        guard isReply, let entry, !entry.isClient else { return evidence.repeatsHandOver }
        let hasSYN = packet == .syn || packet == .synACK
        guard entry.isReservation else {
            if rows.contains(.knownTranslation) || !evidence.namesOwner { return false }
            return evidence.record?.hasNAT ?? !rows.contains(.knownConnection)
        }
        // Some routers look up replies that they have never translated.
        if let record = evidence.record, record.isOwnedByRows, !record.hasNAT, !hasSYN || record.isHalfOpen {
            return false
        }
        return hasSYN || !rows.contains(.knownTranslation)
    }

    /// Whether the packet is dropped or rejected only because its connection is unknown here.
    package var isUnknownConnection: Bool { lacksState && !rows.contains(.delivered) }

    /// For such a packet, if a device would reply to it. A reset must not end a connection that a silent host knows.
    package func ruleBeforeRejecting() -> Ruling {
        guard isTCP, packet != .syn else { return Ruling(.proceed, because: .unknownConnection) }
        // It may have overtaken the rows of its SYN, and its sender repeats it.
        if packet == .synACK { return Ruling(.drop, because: .unknownSYN) }
        if isBehind { return Ruling(.drop, because: .nodeStarting) }
        if replication.contains(.hasSilentHost) { return Ruling(.drop, because: .hostSilent) }
        return Ruling(.proceed, because: .unknownConnection)
    }
}
