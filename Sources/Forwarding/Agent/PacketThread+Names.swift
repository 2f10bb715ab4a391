// SPDX-License-Identifier: Apache-2.0
import Datapath
import Fabric
import FlowState
import FlowTables
import Simulation
import Topology
import Wire

/// DNS questions of machines. The simulation answers those by UDP at once. For those by TCP, ``BridgeConnections`` first reassembles the
/// segments.
extension PacketThread {
    /// Forwards a question to other servers. Returns false if its port asks too often.
    @discardableResult
    func forward(_ question: NameQuestion) -> Bool {
        guard mayAsk(question.client) else { return false }
        forwardQuestion(.name(question))
        return true
    }

    private func mayAsk(_ client: BridgeClient) -> Bool {
        let budget = EventBudget(perSecond: AgentLimits.questionsPerSecond)
        if budgets.questions[client.port, default: budget].take(now: now) { return true }
        counters.rateLimited &+= 1
        return false
    }

    /// Takes a segment of a connection with a bridge's name server or metadata service.
    func take(_ segment: BridgeSegment, _ thread: any DatapathThread, generation: Int) {
        guard let port = epoch.fabric.port(segment.client.port), mayAnswer(port) else { return }
        let (replies, questions, page) = bridgeConnections.withLock { $0.take(segment, now: now) }
        send(replies, thread, generation: generation)
        if let page { answer(page, of: epoch.fabric.path(port), thread, generation: generation) }
        for question in questions {
            // One segment may hold many questions, so each counts. Clients don't repeat them by TCP, so each gets an answer.
            let failure = question.query.answer(code: .failure, isOwn: false)
            var answer: [UInt8]? = failure
            if mayAnswer(port) {
                answer = simulator.answer(to: question)
                if simulator.verdict.blockedName != nil { countBlockedQuery(question, at: port) }
            }
            if answer == nil, forward(question) { continue }
            deliver(answer ?? failure, to: question, thread, generation: generation)
        }
    }

    private func answer(_ page: PageQuestion, of path: PortPath, _ thread: any DatapathThread, generation: Int) {
        let topology = epoch.fabric.topology
        guard mayAsk(page.client), let port = topology.ports[path] else {
            return deliver(nil, to: page, thread, generation: generation)
        }
        if topology.bridges[path.device]?.relaysMetadata == true, page.request.refusal == nil {
            return forwardQuestion(.page(page, of: path))
        }
        deliver(
            MetadataPages(of: port, in: topology).response(to: page.request), to: page, thread, generation: generation)
    }

    /// Sends a machine the response to its request for metadata; `nil` resets the connection.
    func deliver(_ response: [UInt8]?, to page: PageQuestion, _ thread: any DatapathThread, generation: Int) {
        send(bridgeConnections.withLock { $0.answer(response, to: page, now: now) }, thread, generation: generation)
    }

    /// Sends a machine another server's answer. Its addresses are stored first, because the machine may connect at once.
    func deliverForwarded(_ answer: [UInt8], to question: NameQuestion, _ thread: any DatapathThread) {
        var news: Set<Tag> = []
        var newEntries = NewLogEntries()
        let port = question.client.port
        var budget = budgets.nameRows[port] ?? EventBudget(perSecond: AgentLimits.nameRowsPerSecond)
        let isStored = simulator.forEachRow(of: answer, to: question) { [state, now] row, terms in
            let outcome = budget.take(now: now) ? state.learn(row, terms, now: now, newEntries: &newEntries) : .refused
            if outcome == .news { news.insert(row.tag) }
            return outcome != .refused || !terms.isMatched
        }
        budgets.nameRows[port] = budget
        if !isStored { state.shortages.note(Shortage(.names, of: port)) }
        if !news.isEmpty { announce(news) }
        let reply = isStored ? answer : question.query.answer(code: .failure, isOwn: false)
        deliver(reply, to: question, thread, generation: 0)
        replicate(newEntries, news: [])
    }

    /// Sends a machine the answer to its question.
    private func deliver(_ answer: [UInt8], to question: NameQuestion, _ thread: any DatapathThread, generation: Int) {
        guard question.connection == nil else {
            let replies = bridgeConnections.withLock { $0.answer(answer, to: question, now: now) }
            return send(replies, thread, generation: generation)
        }
        guard let port = epoch.fabric.port(question.client.port) else { return }
        send(question.frame(answer), leaving: port, isFromBridge: true, thread, generation: generation + 1)
    }

    /// Sends what is due on connections. The first thread does this for all.
    func tickBridgeConnections(_ thread: any DatapathThread) {
        guard index == 0, now >= nextNameTick else { return }
        nextNameTick = now &+ UInt64(UpcallHandlerTiming.tickMilliseconds) * 1_000_000
        send(bridgeConnections.withLock { $0.tick(now: now) }, thread, generation: 0)
    }

    private func send(_ replies: [BridgeConnections.Reply], _ thread: any DatapathThread, generation: Int) {
        for (client, segment) in replies {
            guard let port = epoch.fabric.port(client.port) else { continue }
            send(client.frame(segment), leaving: port, isFromBridge: true, thread, generation: generation + 1)
        }
    }
}
