// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// The last answers of all hosts.
struct HostStates: Sendable {
    let summaries: [String: HostSummary]
    /// Nodes that didn't answer.
    let silent: [String]
    private let down: Set<PortPath>
    /// Hosts that have listed all their ports that are down.
    private let complete: Set<String>

    init(_ summaries: [String: HostSummary] = [:], silent: [String] = []) {
        self.summaries = summaries
        self.silent = silent
        down = Set(summaries.values.flatMap(\.down).compactMap { PortPath($0) })
        complete = Set(summaries.filter { $0.value.down.count < HostSummary.mostDown }.keys)
    }

    func state(of port: Port) -> PortState {
        guard port.isEnabled else { return .disabled }
        guard let host = port.host else { return port.peer == nil ? .unbound : .linked }
        if down.contains(port.path) { return .down }
        return complete.contains(host) ? .up : .unknown
    }
}

/// The states of a port, the worst first.
enum PortState: String, CaseIterable {
    case down
    case unknown
    case disabled
    case up
    case unbound
    case linked
}

/// Asks the hosts on behalf of all clients, so that ten of them cost as much as one. Nothing is asked without a client.
actor HostPoller {
    private let node: any NodeInterface
    private var last: (states: HostStates, time: ContinuousClock.Instant)?
    private var round: Task<HostStates, any Error>?

    private static let pause = Duration.milliseconds(1500)
    /// Younger answers are served while a round runs: a host that hangs must not hold up every client.
    private static let lifetime = Duration.seconds(10)

    init(_ node: any NodeInterface) { self.node = node }

    /// Without any host, if they take long.
    func statesAtOnce() async -> HostStates {
        let answers = AsyncStream<HostStates> { answers in
            Task { answers.yield((try? await states()) ?? HostStates()) }
            Task {
                try? await Task.sleep(for: .milliseconds(500))
                answers.finish()
            }
        }
        for await states in answers { return states }
        return HostStates()
    }

    func states() async throws -> HostStates {
        if let last, last.time + Self.pause > .now { return last.states }
        let round = currentRound()
        if let last, last.time + Self.lifetime > .now { return last.states }
        return try await round.value
    }

    /// For a client that asks once, and so wouldn't see a cached state being corrected.
    func freshStates() async throws -> HostStates { try await currentRound().value }

    private func currentRound() -> Task<HostStates, any Error> {
        let round = round ?? Task { try await ask() }
        self.round = round
        return round
    }

    private func ask() async throws -> HostStates {
        defer { round = nil }
        let (answers, silent) = try await Questions.summary.askAll(node) { _ in [:] }
        let states = HostStates(Dictionary(answers.map { ($0.host, $0.answer) }) { $1 }, silent: silent)
        last = (states, .now)
        return states
    }
}
