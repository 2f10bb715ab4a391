// SPDX-License-Identifier: Apache-2.0
import FlowTables
import Wire

/// Comparison of the tables of two nodes over TLS. It repairs what replication missed. Each node compares with a random other
/// one every second.
///
/// The first node sends checksums of its buckets. The second answers in parts with its rows of the buckets that differ. The
/// first merges them and offers its own rows of those buckets.
///
/// Buckets that just changed are left out, because their rows may still be in transit. So are rows near their end,
/// which hosts remove at different times. A full comparison includes the former, and a node's first one both.
extension StateTable {
    /// Stands in the place of a kind of rows. Earlier versions skip kinds that they don't know.
    private static var firstComparisonMarker: UInt8 { 0xff }

    /// Encodes the checksums of this host's tables.
    ///
    /// - Parameters:
    ///   - isFull: includes buckets that just changed.
    ///   - isFirst: also asks for rows near their end. This node's last run may have seen later packets of them.
    package func question(isFull: Bool, isFirst: Bool = false, now: UInt64) -> [UInt8] {
        var out = ByteWriter()
        out.flag(isFull)
        if isFirst {
            out.number(Self.firstComparisonMarker)
            out.list([UInt16]()) { out, bucket in out.number(bucket) }
        }
        for kind in RowKind.allCases {
            let digest = table(kind).digest
            out.number(kind.rawValue)
            var entries: [(UInt16, UInt64?)] = []
            for bucket in digest.sums.indices {
                if !isFull, now < digest.changed[bucket] &+ StateLimits.settledNanoseconds {
                    entries.append((UInt16(bucket), nil))
                } else if digest.sum(of: bucket, isFull: isFull) != 0 {
                    entries.append((UInt16(bucket), digest.sum(of: bucket, isFull: isFull)))
                }
            }
            out.list(entries) { out, entry in
                out.number(entry.0)
                out.flag(entry.1 != nil)
                if let sum = entry.1 { out.number(sum) }
            }
        }
        return out.bytes
    }

    /// Buckets whose checksums differ from those in a question, by kind.
    private func differing(
        from question: inout ByteReader, _ isFull: Bool, now: UInt64
    ) throws(MalformedBytes) -> [(RowKind, [Bool])] {
        var result: [(RowKind, [Bool])] = []
        // The other host's version may have more or fewer kinds.
        while !question.isAtEnd {
            let number: UInt8 = try question.number()
            var theirs = [UInt64?](repeating: 0, count: TableDigest.buckets)
            let entries = try question.list { reader throws(MalformedBytes) -> (UInt16, UInt64?) in
                let bucket: UInt16 = try reader.number()
                return (bucket, try reader.flag() ? try reader.number(UInt64.self) : nil)
            }
            for (bucket, sum) in entries {
                guard bucket < TableDigest.buckets else { throw MalformedBytes("bucket \(bucket)") }
                theirs[Int(bucket)] = sum
            }
            guard let kind = RowKind(rawValue: number) else { continue }
            let digest = table(kind).digest
            var buckets = [Bool](repeating: false, count: TableDigest.buckets)
            for bucket in buckets.indices {
                guard let their = theirs[bucket], their != digest.sum(of: bucket, isFull: isFull),
                    isFull || now >= digest.changed[bucket] &+ StateLimits.settledNanoseconds
                else { continue }
                buckets[bucket] = true
            }
            result.append((kind, buckets))
        }
        return result
    }

    /// Answers a question with the buckets that differ and one part of this host's rows in them.
    ///
    /// - Parameter cursor: 0 for the first part, then ``Answer/next`` of the previous one.
    package func answer(_ question: [UInt8], from cursor: UInt64, now: UInt64) throws(MalformedBytes) -> [UInt8] {
        var reader = ByteReader(question)
        let isFull = try reader.flag()
        let differing = try differing(from: &reader, isFull, now: now)
        var out = ByteWriter()
        // The other host offers its own rows of these buckets.
        out.list(differing) { out, part in
            out.number(part.0.rawValue)
            out.list(part.1.indices.filter { part.1[$0] }) { out, bucket in out.number(UInt16(bucket)) }
        }
        let isFirst = question.dropFirst().first == Self.firstComparisonMarker
        var (rows, next) = rows(of: differing, isFirst ? .shared : .settled, from: cursor, now: now)
        if isFull, next == 0 {
            // No checksum covers connections without a reply. A node that has just started would translate them differently.
            var unanswered = ByteWriter()
            connections.encodeUnshared(limit: StateLimits.comparedUnansweredRows, now: now, into: &unanswered)
            translations.encodeUnshared(limit: StateLimits.comparedUnansweredRows, now: now, into: &unanswered)
            rows += unanswered.bytes
        }
        out.number(next)
        out.data(rows)
        return out.bytes
    }

    /// One part of the rows in some buckets, and the cursor of the next part; 0 at the end.
    private func rows(
        of parts: [(RowKind, [Bool])], _ selection: RowSelection, from cursor: UInt64, now: UInt64
    ) -> (rows: [UInt8], next: UInt64) {
        var out = ByteWriter()
        let first = UInt8(truncatingIfNeeded: cursor >> 32)
        for (kind, buckets) in parts
        where kind.rawValue >= first && (selection == .shared && kind == .entry || buckets.contains(true)) {
            let place = kind.rawValue == first ? Int32(truncatingIfNeeded: UInt32(truncatingIfNeeded: cursor)) : 0
            let next = table(kind).encode(
                buckets: buckets, selection: selection, from: place, bytes: StateLimits.answerBytes, now: now,
                into: &out)
            if let next { return (out.bytes, UInt64(kind.rawValue) << 32 | UInt64(UInt32(bitPattern: next))) }
        }
        return (out.bytes, 0)
    }

    /// Part of an answer, as read by the node that asked.
    package struct Answer: Sendable {
        /// Rows to merge.
        package var rows: [UInt8]
        /// Cursor of the next part; 0 at the end.
        package var next: UInt64
        /// Buckets that differ.
        var buckets: [(RowKind, [Bool])]
        package var isEqual: Bool { !buckets.contains { $0.1.contains(true) } }
    }

    package static func read(answer bytes: [UInt8]) throws(MalformedBytes) -> Answer {
        var reader = ByteReader(bytes)
        let parts = try reader.list { reader throws(MalformedBytes) -> (RowKind, [Bool])? in
            let kind = RowKind(rawValue: try reader.number())
            var buckets = [Bool](repeating: false, count: TableDigest.buckets)
            for bucket in try reader.list({ reader throws(MalformedBytes) in try reader.number(UInt16.self) }) {
                guard bucket < TableDigest.buckets else { throw MalformedBytes("bucket \(bucket)") }
                buckets[Int(bucket)] = true
            }
            return kind.map { ($0, buckets) }
        }
        let next: UInt64 = try reader.number()
        return Answer(rows: try reader.data(), next: next, buckets: parts.compactMap(\.self))
    }

    /// This host's rows of the buckets that differ, in parts to be sent one by one.
    package func offers(for answer: Answer, now: UInt64) -> [[UInt8]] {
        var parts: [[UInt8]] = []
        var cursor: UInt64 = 0
        repeat {
            let (rows, next) = rows(of: answer.buckets, .settled, from: cursor, now: now)
            if !rows.isEmpty { parts.append(rows) }
            cursor = next
        } while cursor != 0
        return parts
    }
}
