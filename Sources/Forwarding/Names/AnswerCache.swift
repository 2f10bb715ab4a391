// SPDX-License-Identifier: Apache-2.0
import DequeModule
import Simulation
import Wire

/// DNS answers of other servers. Each tenant has a share of its own, from which the oldest go first. Pure.
package struct AnswerCache: Sendable {
    /// A question and the servers that it goes to.
    struct Key: Hashable, Sendable {
        var name: String
        var type: UInt16
        var recordClass: UInt16
        /// Options that change the answer: signatures, disabled checks, and whether the client states a size.
        var flags: UInt8
        var resolvers: [IPAddress]

        init(_ question: NameQuestion) {
            let query = question.query
            name = query.name
            (type, recordClass, resolvers) = (query.type, query.recordClass, question.resolvers)
            flags = (query.wantsSignatures ? 1 : 0) | (query.checkingDisabled ? 2 : 0) | (query.size == nil ? 0 : 4)
        }
    }
    private struct Entry: Sendable {
        var reply: DNSReply
        /// Seconds.
        var taken: UInt64
        var expires: UInt64
        /// Outdated places in `order` have an older number.
        var serial: UInt64
    }
    private struct Share: Sendable {
        var entries: [Key: Entry] = [:]
        var order = Deque<(key: Key, serial: UInt64)>()
    }
    private var shares: [Tag: Share] = [:]
    private var serial: UInt64 = 0

    /// Maximum number of answers of one tenant.
    package static let perTenant = 1024
    /// Maximum time that an answer is kept, seconds.
    package static let longest: UInt32 = 3600
    /// Bytes of the longest answer that is kept.
    package static let largest = 4096

    package init() {}

    package var count: Int { shares.values.reduce(0) { $0 + $1.entries.count } }

    /// The cached answer to a question; `nil` if there is none.
    ///
    /// - Parameter now: seconds of a monotonic clock.
    package func answer(to question: NameQuestion, now: UInt64) -> [UInt8]? {
        guard let entry = shares[question.client.tenant]?.entries[Key(question)], now < entry.expires else {
            return nil
        }
        return entry.reply.aged(UInt32(now - entry.taken), for: question.query)
    }

    /// Keeps an answer, if it may be kept.
    package mutating func note(_ reply: DNSReply, to question: NameQuestion, now: UInt64) {
        guard !reply.isTruncated, reply.code == 0 || reply.code == DNSQuery.Code.noName.rawValue,
            reply.bytes.count <= AnswerCache.largest, let seconds = reply.seconds, seconds > 0
        else { return }
        serial &+= 1
        let key = Key(question)
        var share = shares[question.client.tenant] ?? Share()
        share.entries[key] = Entry(
            reply: reply, taken: now, expires: now + UInt64(min(seconds, AnswerCache.longest)), serial: serial)
        share.order.append((key, serial))
        while share.entries.count > AnswerCache.perTenant || share.order.count > 2 * AnswerCache.perTenant {
            guard let oldest = share.order.popFirst() else { break }
            if share.entries[oldest.key]?.serial == oldest.serial { share.entries[oldest.key] = nil }
        }
        shares[question.client.tenant] = share
    }

    /// Removes expired answers.
    package mutating func expire(now: UInt64) {
        shares = shares.mapValues { share in
            var share = share
            share.entries = share.entries.filter { now < $0.value.expires }
            return share
        }.filter { !$0.value.entries.isEmpty }
    }
}
