// SPDX-License-Identifier: Apache-2.0

/// An answer of another server, parsed as far as forwarding and caching need.
package struct DNSReply: Sendable {
    package private(set) var bytes: [UInt8]
    /// Offsets of the records' times to live.
    private var ttlOffsets: [Int] = []
    /// End offset of each record in the answer section.
    private var answerEnds: [Int] = []
    /// Offsets of the owner name and of the type of each record in the answer section.
    private(set) var answerStarts: [(owner: Int, type: Int)] = []

    /// Parses the answer to a question; `nil` if it is malformed or belongs to another question.
    package init?(_ bytes: [UInt8], to query: DNSQuery) {
        guard bytes.count >= 12, bytes[2] & 0x80 != 0 else { return nil }
        func half(_ at: Int) -> UInt16 { UInt16(bytes[at]) << 8 | UInt16(bytes[at + 1]) }
        guard half(0) == query.id, half(4) == 1 else { return nil }
        var question: [UInt8] = []
        query.appendQuestion(to: &question)
        var at = 12 + question.count
        guard bytes.count >= at, DNSReply.isSame(bytes[12..<at], question) else { return nil }
        self.bytes = bytes
        let answers = Int(half(6))
        for index in 0..<answers + Int(half(8)) + Int(half(10)) {
            let owner = at
            // A name: labels, then a zero byte or a pointer to the rest.
            while true {
                guard at < bytes.count else { return nil }
                let size = Int(bytes[at])
                if size >= 0xc0 {
                    at += 2
                    break
                }
                at += 1 + size
                if size == 0 { break }
                guard size < 64 else { return nil }
            }
            guard at + 10 <= bytes.count else { return nil }
            if index < answers { answerStarts.append((owner, at)) }
            if half(at) != DNSQuery.RecordType.opt { ttlOffsets.append(at + 4) }
            at += 10 + Int(half(at + 8))
            guard at <= bytes.count else { return nil }
            if index < answers { answerEnds.append(at) }
        }
        guard at == bytes.count else { return nil }
    }

    private static func isSame(_ a: ArraySlice<UInt8>, _ b: [UInt8]) -> Bool {
        func lower(_ byte: UInt8) -> UInt8 { (65...90).contains(byte) ? byte | 0x20 : byte }
        return a.count == b.count && zip(a, b).allSatisfy { lower($0) == lower($1) }
    }

    package var code: UInt8 { bytes[3] & 0xf }
    /// Whether the answer is truncated.
    package var isTruncated: Bool { bytes[2] & 2 != 0 }

    /// Shortest time to live of all records, seconds; `nil` without records. Values of 2^31 and more count as 0 (RFC 2181
    /// section 8).
    package var seconds: UInt32? {
        ttlOffsets.map { at in bytes[at..<at + 4].reduce(0) { $0 << 8 | UInt32($1) } }.map { $0 > .max / 2 ? 0 : $0 }
            .min()
    }

    /// The answer for another client with the same question, `seconds` after it was received. Times to live are shortened by
    /// that.
    package func aged(_ seconds: UInt32, for query: DNSQuery) -> [UInt8] {
        var out = bytes
        (out[0], out[1]) = (UInt8(query.id >> 8), UInt8(query.id & 0xff))
        // Some clients only accept answers that repeat the upper and lower case of their question.
        var question: [UInt8] = []
        query.appendQuestion(to: &question)
        if out.count >= 12 + question.count { out.replaceSubrange(12..<12 + question.count, with: question) }
        for at in ttlOffsets {
            let left = out[at..<at + 4].reduce(UInt32(0)) { $0 << 8 | UInt32($1) }
            let now = left > seconds ? left - seconds : 0
            for place in 0..<4 { out[at + place] = UInt8(truncatingIfNeeded: now >> UInt32(24 - 8 * place)) }
        }
        // A truncated answer makes clients repeat the question by TCP. Some only use the records that they get (musl before
        // 1.2.4), so keep those that fit.
        guard out.count > query.answerSize else { return out }
        let fitting = answerEnds.prefix { $0 <= query.answerSize }
        var short = Array(out.prefix(fitting.last ?? 12 + question.count))
        short[2] |= 2
        for place in 8..<12 { short[place] = 0 }
        (short[6], short[7]) = (UInt8(fitting.count >> 8), UInt8(fitting.count & 0xff))
        return short
    }
}
