// SPDX-License-Identifier: Apache-2.0
import Linux
import NIOCore
import NIOPosix
import Simulation
import Synchronization
import Topology
import Wire

/// Forwards DNS questions of machines to other servers, from this host, and caches the answers.
package final class NameForwarder: Sendable {
    /// Delivers an answer to the machine that asked.
    package typealias Deliver = @Sendable (_ answer: [UInt8], _ question: NameQuestion) -> Void

    /// Used only on the event loop.
    private struct State {
        var cache = AnswerCache()
        var silent = SilentServers()
        var hostResolvers = HostResolvers()
        /// Waiting machines, by tenant and question.
        var waiting: [Tag: [AnswerCache.Key: [NameQuestion]]] = [:]
        /// Questions to other servers under way. Each counts for the port that asked first.
        var unanswered = QueryShares(total: 1024, perTenant: 256)
        /// Time when expired answers were last removed, seconds.
        var swept: UInt64 = 0
    }
    private let group: MultiThreadedEventLoopGroup
    private let loop: any EventLoop
    private let state: NIOLoopBoundBox<State>
    /// Queries that the event loop hasn't looked at yet. Packet threads can pass them on faster than one thread handles them.
    private let queued = Mutex(QueryShares(total: 16_384, perTenant: 2048))
    private let deliver: Deliver
    private let onFull: @Sendable (NameQuestion) -> Void

    /// Maximum number of machines that wait for the same answer.
    private static let waiters = 64
    /// Number of times that each server is queried.
    private static let rounds = 2

    /// - Parameter onFull: called for each question that is refused because too many are unanswered.
    package init(onFull: @escaping @Sendable (NameQuestion) -> Void, deliver: @escaping Deliver) {
        self.onFull = onFull
        group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
        loop = group.next()
        state = NIOLoopBoundBox.makeBoxSendingValue(State(), eventLoop: loop)
        self.deliver = deliver
    }

    package func stop() { group.shutdownGracefully { _ in } }

    /// Answers a question, at once or when the answer arrives. Call it from any thread.
    package func ask(_ question: NameQuestion) {
        let (tenant, port) = (question.client.tenant, question.client.port)
        guard queued.withLock({ $0.take(tenant: tenant, port: port) }) else { return turnAway(question) }
        loop.execute { [self] in
            queued.withLock { $0.release(tenant: tenant, port: port) }
            let now = monotonicNanoseconds() / 1_000_000_000
            var question = question
            if question.resolvers == NameService.hostResolvers {
                question.resolvers = state.value.hostResolvers.servers(now: now)
            }
            if now >= state.value.swept + 60 {
                state.value.swept = now
                state.value.cache.expire(now: now)
            }
            if let known = state.value.cache.answer(to: question, now: now) { return deliver(known, question) }
            let key = AnswerCache.Key(question)
            if let count = state.value.waiting[tenant]?[key]?.count {
                if count >= NameForwarder.waiters { return turnAway(question) }
                state.value.waiting[tenant]?[key]?.append(question)
                return
            }
            guard state.value.unanswered.take(tenant: tenant, port: port) else { return turnAway(question) }
            state.value.waiting[tenant, default: [:]][key] = [question]
            let (order, retries) = state.value.silent.plan(question.resolvers, for: tenant, now: now)
            for server in retries { _ = query(server, question) }
            if retries.isEmpty { return attempt(0, question, of: order, last: nil) }
            // An earlier server may know names that later ones don't, so it gets a moment to show that it is back.
            loop.scheduleTask(in: .milliseconds(50)) { [self, question] in
                attempt(
                    0, question, of: state.value.silent.plan(question.resolvers, for: tenant, now: now).order, last: nil
                )
            }
        }
    }

    private func query(_ server: IPAddress, _ question: NameQuestion) -> EventLoopFuture<DNSReply?> {
        ServerQuery.ask(question.query, of: server, scope: state.value.hostResolvers.scope(of: server), on: loop).map {
            [self] reply in
            state.value.silent.record(
                server, hasReplied: reply != nil, for: question.client.tenant,
                now: monotonicNanoseconds() / 1_000_000_000)
            return reply
        }
    }

    /// Queries the next server.
    private func attempt(_ number: Int, _ question: NameQuestion, of servers: [IPAddress], last: DNSReply?) {
        guard number < servers.count * NameForwarder.rounds else { return finish(question, last) }
        query(servers[number % servers.count], question).whenSuccess { [self] reply in
            // Try the other servers before accepting an error, or a truncated answer to a question by TCP.
            let isWhole = reply?.isTruncated == false || !question.query.isOverTCP
            if let reply, isWhole, [0, DNSQuery.Code.noName.rawValue].contains(UInt16(reply.code)) {
                finish(question, reply, isCacheable: reply.code == 0 || servers == question.resolvers)
            } else {
                attempt(number + 1, question, of: servers, last: reply ?? last)
            }
        }
    }

    private func finish(_ question: NameQuestion, _ reply: DNSReply?, isCacheable: Bool = true) {
        let tenant = question.client.tenant
        let waiting = state.value.waiting[tenant]?.removeValue(forKey: AnswerCache.Key(question)) ?? []
        if state.value.waiting[tenant]?.isEmpty == true { state.value.waiting[tenant] = nil }
        state.value.unanswered.release(tenant: tenant, port: question.client.port)
        if let reply, isCacheable {
            state.value.cache.note(reply, to: question, now: monotonicNanoseconds() / 1_000_000_000)
        }
        for one in waiting {
            // By TCP, clients would take a truncated answer for the whole one.
            guard let reply, !reply.isTruncated || !one.query.isOverTCP else {
                fail(one)
                continue
            }
            deliver(reply.aged(0, for: one.query), one)
        }
    }

    /// Drops a question for which there is no room. By UDP the machine repeats it; by TCP it waits, so it gets an error.
    private func turnAway(_ question: NameQuestion) {
        onFull(question)
        if question.query.isOverTCP { fail(question) }
    }

    private func fail(_ question: NameQuestion) {
        deliver(question.query.answer(code: .failure, isOwn: false), question)
    }
}
