// SPDX-License-Identifier: Apache-2.0
import Agent
import Endpoints
import FlowState
import FlowTables
import Reachability
import Synchronization
import Topology
import Wire

extension NodeInterface {
    package func search<Value: Sendable>(for caller: Caller, _ job: @escaping @Sendable () throws -> Value) async throws
        -> Value
    { try await reports.threads.search(for: caller.role, job) }

    package func forAnalysis(_ topology: Topology) -> Topology { reports.agent.forAnalysis(topology) }

    package func openConnections(in zones: Set<Tag>) -> [(zone: Tag, tuple: ConnectionTuple)] {
        let mostConnections = 200_000
        let state = reports.agent.state
        let phases: Set<ConnectionPhase> = [.open, .answered]
        let translated = state.translations(limit: mostConnections) {
            zones.contains($0.zone) && phases.contains($0.life.phase)
        }
        let later = Set(translated.filter { $0.original != $0.reply.reversed }.map(\.reply.reversed))
        let plain = state.connections(limit: mostConnections) {
            zones.contains($0.zone) && phases.contains($0.life.phase)
        }
        return (translated.map { ($0.zone, $0.original) } + plain.map { ($0.zone, $0.tuple) }).filter {
            !later.contains($0.1)
        }
    }
}

extension Agent {
    /// See `ReplicatedNode.forAnalysis`.
    package func forAnalysis(_ stored: Topology) -> Topology {
        var topology = stored.withLeases(leases)
        topology.assumptions.hostAddresses = hostAddresses.withLock { $0 }
        return topology
    }
}
