// SPDX-License-Identifier: Apache-2.0
import API
import Agent
import Answers
import Consensus
import Diagnosis
import Endpoints
import Fields
import Founding
import Gossip
import KubernetesLifecycle
import Linux
import Log
import Runtimes
import Store
import Synchronization
import Topology
import Wire

/// Answers the requests of API clients and of other nodes.
struct NodeResponder: NodeInterface {
    let identity: NodeDirectory.Identity
    let replica: Replica
    let agent: Agent
    let rpc: PeerClient
    let certificates: Certificates
    let refusals: RefusalLog
    let hostThread: SerialThread
    let applier: TopologyApplier
    let host: HostService
    let boundary: BoundaryService
    let hostBridges: HostBridgeService
    let vitalInterfaces = VitalInterfaceCache()
    let flowState: FlowStateService
    let stateKeys: FlowStateKeyController
    let encryption: EncryptionService
    let reports: any ReportSource
    let examiner: NodeExaminer
    let openStack: OpenStackService
    /// `nil` unless the node is a pod of the Helm chart.
    let admission: PodAdmission?

    var name: String { identity.name }

    func logLevel(of host: String, settingTo level: LogLevel?) async throws -> LogLevel {
        guard host == name else { return try await rpc.call(find(host).id, PeerCalls.logLevel, level) }
        if let level { Log.output.level = level }
        return Log.output.level
    }

    func isPresent(_ interface: String) -> Bool { Veth.isPresent(interface) }
    func updateHost(for port: Port?) async throws { try await host.update(for: port) }
    func takenPorts(_ transport: PublishedPort.Transport) async throws -> [PublishedPort] {
        try await host.takenPorts(transport)
    }

    func encryptionProblems(_ hosts: [String: TunnelDemand]) async -> [Problem] {
        await encryption.problems(of: hosts)
    }
    func waitForEncryption(until deadline: ContinuousClock.Instant) async -> [String: String] {
        await encryption.wait(until: deadline)
    }

    /// Waits until a revision is in force on this host. Returns false after a timeout.
    func waitHere(for revision: UInt64, seconds: Double) async -> Bool {
        await applier.wait(for: revision, seconds: seconds) ? await host.catchUp(seconds: seconds) : false
    }

    func problem(of port: PortPath) async -> String? {
        // The agent may not have noticed a new interface yet.
        var problem: String?
        for _ in 0..<100 {
            do { problem = try await hostThread.run { agent.problem(of: port) } } catch { return "\(error)" }
            if problem == nil { break }
            try? await Task.sleep(for: .milliseconds(20))
        }
        return problem
    }

    func clusterStatus() async throws -> ClusterAnswer {
        let (status, state) = (try await replica.status(), replica.state)
        let known = await leaderKnowledge()
        return ClusterAnswer(
            cluster: identity.cluster, name: state.cluster?.name ?? identity.clusterName, node: name,
            status, state, known: known, membership: flowState.membership.withLock { $0 }, upgrade: upgrade(state))
    }

    /// Remaining steps of an upgrade; `nil` when it is finished.
    private func upgrade(_ state: ClusterState) -> String? {
        guard state.cluster != nil, state.format < Transaction.format else { return nil }
        let behind = state.nodes(without: Transaction.format).map { "\($0.name) runs \($0.version)" }
        return behind.isEmpty
            ? "all nodes run \(Founding.version) or later: selvage cluster upgrade finishes it"
            : "under way: \(behind.joined(separator: ", "))"
    }

    /// Switches the cluster to the formats of this version. Until then each node can return to the version before, which can't read
    /// them.
    func finishUpgrade(force: Bool, by caller: Caller) async throws -> UpgradeAnswer {
        let before = replica.state.format
        if before < Transaction.format {
            let names = replica.state.nodes
            // Ask every node something: followers connect only on demand, so their connections prove nothing.
            let silent = await withTaskGroup(of: [String].self) { group in
                for (id, node) in names where id != replica.id {
                    group.addTask {
                        (try? await rpc.call(id, PeerCalls.digests, ())) != nil ? [] : [node.name]
                    }
                }
                return await group.reduce([], +).sorted()
            }
            let status = try await replica.status()
            if !silent.isEmpty, !force {
                throw StoreRefusal.refused(
                    "\(silent.joined(separator: ", ")) can't be reached, and may return with the previous version",
                    "start it, or remove it if it will not return; --force finishes the upgrade anyway")
            }
            // The cluster's records show the version before until a node that restarts has found the leader.
            let restarted = status.peers.filter { peer in
                peer.program != nil
                    && names[peer.id].map { !silent.contains($0.name) && $0.version != peer.program } ?? false
            }
            if let peer = restarted.first {
                throw StoreRefusal.refused(
                    "\(names[peer.id]?.name ?? "a node") has just started version \(peer.program ?? "")",
                    "try again in a few seconds")
            }
            try await submit([.setFormat(Transaction.format)], by: caller)
            caller.audit("the upgrade was finished")
        }
        return UpgradeAnswer(
            format: Int(replica.state.format), version: Founding.version, wasFinished: before >= Transaction.format)
    }

    /// Reason why this node isn't ready; `nil` if it is.
    func whyNotReady() async -> String? {
        guard let status = try? await replica.status() else { return "the node is shutting down" }
        if let stopped = status.stopped { return stopped }
        if status.agreement.leader == nil { return "there is no leader: this node's state may be stale" }
        if replica.state.cluster == nil { return "this node hasn't received the cluster's state yet" }
        // During a stream of changes the newest one is never in force yet, so give this one a moment. Anyone may ask, and
        // therefore must not hurry the applier as `wait` does.
        let (revision, deadline) = (replica.state.topology.revision, ContinuousClock.now + .milliseconds(500))
        while applier.applied < revision {
            guard ContinuousClock.now < deadline, (try? await Task.sleep(for: .milliseconds(5))) != nil else {
                return "revision \(revision) is not applied yet"
            }
        }
        return nil
    }

    func forward(_ question: [UInt8], to host: String) async throws -> [UInt8] {
        let node = try find(host)
        // After a partition the connection may break before the answer arrives. Questions change nothing, so retry them.
        for _ in 0..<2 {
            if let bytes = try? await rpc.call(node.id, PeerCalls.report, question) { return bytes }
        }
        return try await rpc.call(node.id, PeerCalls.report, question, timeout: .seconds(8))
    }

    func examine(_ host: String) async throws -> HostFacts {
        host == name ? await examiner.examine() : try await examiner.examine(try find(host))
    }

    func exchangeProbes(_ nonce: UInt64, with host: String) throws -> ProbeAnswer {
        try examiner.exchangeProbes(nonce, with: find(host))
    }

    /// Waits until a revision is in force on all nodes that are up. A node reports that when its flows are updated.
    func wait(for revision: UInt64, seconds: Double) async -> WaitAnswer {
        var answer = WaitAnswer(revision: revision)
        let deadline = ContinuousClock.now + .seconds(seconds)
        let index = replica.state.applied.index
        let began = monotonicNanoseconds()
        let leader = replica.agreement.leader
        let known = await leaderKnowledge()
        await withTaskGroup(of: (String, Bool?).self) { group in
            for node in replica.state.nodes.values {
                if node.id == replica.id {
                    group.addTask { [self] in (node.name, await waitHere(for: revision, seconds: seconds)) }
                    continue
                }
                let silence = known?[node.id.description]?.silenceSeconds
                if node.id != leader, let silence, silence >= PeerKnowledge.downSeconds {
                    answer.unreachable.append(node.name)
                    continue
                }
                group.addTask { [self] in
                    var isApplied = await ask(node.id, toApply: revision, until: deadline)
                    // An answer may get out of a host that receives nothing from then on. So ask again, when the change is in
                    // force at both ends.
                    if isApplied == true, await applier.wait(for: revision, seconds: seconds) {
                        isApplied = await ask(node.id, toApply: revision, until: deadline)
                    }
                    if let isApplied { return (node.name, isApplied) }
                    // A node that has stored a change of the last two seconds was running when it was made.
                    let isNew = applier.lastChange.load(ordering: .relaxed) + 2_000_000_000 > began
                    guard isNew else { return (node.name, nil) }
                    if node.id != leader {
                        let match = await (leaderKnowledge() ?? known)?[node.id.description]?.match
                        guard let match, match >= index else { return (node.name, nil) }
                    }
                    // The change itself may have cut the node off. It counts as lagging unless it returns in time.
                    while ContinuousClock.now < deadline, (try? await Task.sleep(for: .milliseconds(250))) != nil {
                        if await ask(node.id, toApply: revision) == true { return (node.name, true) }
                    }
                    return (node.name, false)
                }
            }
            for await (name, isApplied) in group {
                switch isApplied {
                case true?: answer.applied.append(name)
                case false?: answer.lagging.append(name)
                case nil: answer.unreachable.append(name)
                }
            }
        }
        answer.applied.sort()
        answer.lagging.sort()
        answer.unreachable.sort()
        return answer
    }

    /// Asks in turns of a second. An answer is lost if its connection breaks, and that must not cost the whole time.
    private func ask(_ node: NodeID, toApply revision: UInt64, until deadline: ContinuousClock.Instant) async -> Bool? {
        while true {
            let turnEnd = ContinuousClock.now + .seconds(1)
            let isApplied = await ask(node, toApply: revision)
            // A request fails early if there is no connection.
            if isApplied == true || isApplied == nil && .now < turnEnd || .now >= deadline { return isApplied }
        }
    }

    /// Whether a node has applied a revision within a second; `nil` if it doesn't answer.
    private func ask(_ node: NodeID, toApply revision: UInt64) async -> Bool? {
        try? await rpc.call(node, PeerCalls.awaitRevision, (revision, 1000))
    }

    func find(_ name: String) throws -> NodeRecord {
        if let node = replica.state.node(named: name) { return node }
        let known = replica.state.nodes.values.map(\.name).sorted().joined(separator: ", ")
        throw APIError(
            404, "not-found", "Not found", "\(name): no such node",
            problems: [Problem(name, "there is no such node", remedy: "the nodes are \(known)")])
    }
}
