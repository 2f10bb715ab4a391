// SPDX-License-Identifier: Apache-2.0
import Ownership
import Testing

/// Goes through all inputs of the tables, and checks what must hold for each.
@Suite struct SituationTests {
    private static let entries: [Situation.Entry?] = [nil] + Situation.Entry.allCases

    /// Packets with their entries, and no rows.
    private static let packets: [Situation] = Situation.Packet.allCases.flatMap { packet in
        entries.flatMap { entry in
            flags(entry == nil ? 1 : 2).map { bits in
                var situation = Situation(packet)
                (situation.entry, situation.isFirstFragment, situation.isReply) = (
                    entry, bits[0], bits.last == true && entry != nil
                )
                return situation
            }
        }
    }

    private static let situations: [Situation] = packets.flatMap { packet in
        (0...UInt8.max).map(Situation.Rows.init).filter { $0.contains(.missing) || !$0.contains(.untranslated) }
            .flatMap { rows in
                (0..<UInt8(8)).map { replication in
                    var situation = packet
                    (situation.rows, situation.replication) = (rows, Situation.Replication(rawValue: replication))
                    return situation
                }
            }
    }

    private static let evidence: [Situation.NATEvidence] = flags(4).flatMap { bits in
        let records = flags(3).map {
            Situation.NATEvidence.ServerRecord(hasNAT: $0[0], isOwnedByRows: $0[1], isHalfOpen: $0[2])
        }
        return ([nil] + records).map { record in
            var evidence = Situation.NATEvidence()
            (evidence.record, evidence.namesOwner, evidence.repeatsHandOver) = (record, bits[0], bits[1])
            (evidence.hasLostEdge, evidence.contradictsReservation) = (bits[2], bits[3])
            return evidence
        }
    }

    private static func flags(_ count: Int) -> [[Bool]] {
        (0..<1 << count).map { bits in (0..<count).map { bits >> $0 & 1 == 1 } }
    }

    private func expectAll(_ holds: (Situation) -> Bool, sourceLocation: SourceLocation = #_sourceLocation) {
        #expect(Self.situations.first { !holds($0) } == nil, sourceLocation: sourceLocation)
    }

    @Test func `only an obstacle takes a connection from its client's entry`() {
        for situation in Self.packets {
            for obstacle in [nil] + Situation.Obstacle.allCases {
                let action = situation.ruleOnEntry(obstacle).action
                let loses = action == .removeEntry || action == .handOverEntry
                #expect(loses == (situation.entry == .client && obstacle != nil))
                // An open TCP connection must keep its state.
                if action == .removeEntry { #expect(situation.packet == .syn || situation.packet == .datagram) }
                #expect((action == .restoreEntry) == (situation.entry == nil && situation.packet != .syn))
            }
        }
    }

    @Test func `a moved connection is taken over unless it is forged or its host can reply`() {
        for situation in Self.packets {
            for owner in Situation.FormerOwner.allCases {
                let last = situation.ruleOnFormerOwner(owner, mayWait: false)
                #expect(last.action == (owner == .ownsAddress ? .proceed : .takeOver))
                #expect(situation.ruleOnFormerOwner(owner, mayWait: true).waits == (owner == .onRunningHost))
            }
        }
    }

    @Test func `rows never translate for an entry and queries end`() {
        for var situation in Self.packets {
            for owner in [nil] + Situation.Record.Owner.allCases {
                for bits in Self.flags(6) {
                    var record = Situation.Record(owner: owner)
                    (record.lacksRows, record.needsRows, record.hasLocalEntry) = (bits[0], bits[1], bits[2])
                    (record.mayHaveMoved, record.hasQueried) = (bits[3], bits[4])
                    situation.rows = bits[5] ? .missing : []
                    let ruling = situation.ruleOnRecord(record)
                    #expect((ruling.action == .require) == (owner == .entry))
                    // Only a record justifies a second query.
                    if owner == nil, record.hasQueried || situation.rows.isEmpty { #expect(!ruling.waits) }
                }
            }
        }
    }

    @Test func `an error is confirmed once and never borrows from another owner`() {
        for entry in Self.entries {
            for match in Situation.QuotedConnection.Match.allCases {
                for bits in Self.flags(4) {
                    var quoted = Situation.QuotedConnection(entry: entry)
                    (quoted.match, quoted.hasOtherEdges, quoted.isPlainAtEdge) = (match, bits[0], bits[1])
                    (quoted.hasBorrowedRows, quoted.hasQueried) = (bits[2], bits[3])
                    let action = Situation.ruleOnError(quoted).action
                    if quoted.hasQueried { #expect(action != .queryAgain) }
                    if entry == .client { #expect(action == .proceed) }
                    if entry != .server { #expect(action != .require) }
                    if entry == .server, match == .otherOwner, !quoted.isPlainAtEdge { #expect(action == .require) }
                }
            }
        }
    }

    @Test func `a packet with all its rows waits only for a doubt`() {
        expectAll { situation in
            let isComplete = !situation.rows.contains(.missing) && situation.packet != .synACK
            return situation.ruleBeforeLearning(doubt: .mayCollide) == Ruling(.query, because: .mayCollide)
                && !(isComplete && situation.ruleBeforeLearning(doubt: nil).waits)
        }
    }

    @Test func `no segment begins a translation without a query`() {
        expectAll { situation in
            let isMidway = situation.packet == .segment || situation.packet == .synACK
            return !isMidway || !situation.rows.isSuperset(of: [.missing, .newTranslation])
                || situation.ruleBeforeLearning(doubt: nil).waits
        }
    }

    @Test func `worse replication never makes a node bolder`() {
        let evidence = Situation.NATEvidence()
        expectAll { situation in
            var worst = situation
            worst.replication = [.starting, .hasOtherHosts, .hasSilentHost]
            return (!situation.ruleBeforeLearning(doubt: nil).waits || worst.ruleBeforeLearning(doubt: nil).waits)
                && (situation.ruleBeforeForwarding(evidence).action != .drop
                    || worst.ruleBeforeForwarding(evidence).action == .drop)
                && (situation.ruleBeforeRejecting().action != .drop || worst.ruleBeforeRejecting().action == .drop)
        }
    }

    @Test func `a healthy cluster drops only segments that would lose their NAT`() {
        expectAll { situation in
            guard situation.replication == .hasOtherHosts, !situation.isFirstFragment else { return true }
            let mayDrop = situation.rows.isSuperset(of: [.missing, .delivered]) && situation.packet != .datagram
            return (situation.ruleBeforeRejecting().action == .drop) == (situation.packet == .synACK)
                && Self.evidence.allSatisfy { mayDrop || situation.ruleBeforeForwarding($0).action == .proceed }
        }
    }

    @Test func `a reply never leaves without the NAT that its record lists`() {
        var reply = Situation(.segment)
        (reply.isReply, reply.rows) = (true, [.missing, .untranslated, .delivered])
        for entry in [Situation.Entry.server, .serverReservation] {
            reply.entry = entry
            for evidence in Self.evidence where evidence.record?.hasNAT == true && evidence.namesOwner {
                #expect(reply.ruleBeforeForwarding(evidence) == Ruling(.drop, because: .lacksKnownNAT))
            }
        }
    }
}
