// SPDX-License-Identifier: Apache-2.0
import Consensus
import Linux
import Log
import Machines
import NIOCore
import Store
import Synchronization
import Topology

/// Changes of the ports of this host's workloads, which partly work without quorum. See ``Reattachments``.
extension Replica {
    /// Longer than an election.
    private static let reattachAfter = TimeAmount.seconds(3)
    /// For changes that need quorum. After a power cut, the other hosts may be about to return.
    private static let refuseAfter = TimeAmount.seconds(10)

    /// - Parameter isPresent: whether an interface leads to a workload.
    package func editLocalPorts<Result>(
        by author: String? = nil, vet: (HostDemands) async -> [Problem] = { _ in [] }, isPresent: (String) -> Bool,
        _ plan: (inout TopologyEdit) throws -> Result
    ) async throws -> Result {
        do { try await barrier(leaderlessFor: Self.reattachAfter) } catch StoreRefusal.noQuorum
            where agreement.leader == nil
        {
            if let result = try await reattach(plan, vet: vet, isPresent: isPresent) { return result }
            try await barrier(leaderlessFor: Self.refuseAfter)
        }
        try await commitReattachments()
        return try await write(by: author, from: .local, vet: vet) { try $0.edit(plan) }.get().result
    }

    /// Returns `nil` if the change needs quorum.
    private func reattach<Result>(
        _ plan: (inout TopologyEdit) throws -> Result, vet: (HostDemands) async -> [Problem],
        isPresent: (String) -> Bool
    ) async throws -> Result? {
        await reattachments.turns.begin()
        defer { reattachments.turns.end() }
        let (stored, current) = (state.topology, reattachments.current)
        var edit = TopologyEdit(current.applied(to: stored), isLocal: true)
        // A refusal may come from an outdated topology, as when the port is newer.
        let result: Result
        do { result = try plan(&edit) } catch { return nil }
        guard let next = current.adding(edit, stored: stored, isPresent: isPresent) else { return nil }
        let bindings = next.ports.compactMap { port in port.binding.map { (port: "\(port.path)", place: $0) } }
        let problems = await vet(HostDemands(bindings: bindings, encryption: [:], hostBridges: [:]))
        guard problems.isEmpty else { throw APIError(.invalid, problems) }
        try await store(next)
        for path in edit.connected { Log.ports.info("port reattached without quorum", metadata: ["port": "\(path)"]) }
        return result
    }

    /// Any change of this host's bindings must come after this.
    package func commitReattachments() async throws {
        if reattachments.current.isEmpty { return }
        try await barrier()
        await reattachments.turns.begin()
        defer { reattachments.turns.end() }
        var pending = reattachments.current
        pending.noteAttempt()
        try await store(pending)
        let outcome = await write(from: .local) { draft in draft.edit { pending.commit(in: &$0) } }
        if case .refused(.rejected(_, let problems)) = outcome {
            Log.ports.warning("the cluster refuses reattached ports: \(problems.first?.reason ?? "they are invalid")")
            try await write(from: .local) { draft in draft.edit { pending.commit(in: &$0, isRefused: true) } }.get()
        } else {
            try outcome.get()
        }
        let topology = state.topology
        for port in pending.ports {
            guard let place = port.binding, topology.port(at: place) == nil else { continue }
            reattachments.lost.withLock { $0[place.interface] = port.path }
        }
        try await store(Reattachments(host: pending.host))
    }
}
