// SPDX-License-Identifier: Apache-2.0
import API
import Agent
import Consensus
import Controllers
import Datapath
import Doctor
import Encryption
import Endpoints
import Founding
import Gossip
import Linux
import Store
import Synchronization
import Topology
import Wire

/// Tells the leader and API clients whether hosts can switch their encryption. ``EncryptionRolloutController`` takes the steps.
struct EncryptionService: NodeService {
    let replica: Replica
    let agent: Agent
    let datapath: any EncryptingDatapath
    let rpc: PeerClient
    let identityFile: IdentityFile
    let hostThread: SerialThread
    let applier: TopologyApplier
    let keys: TunnelKeyService

    var controllers: [Controller] {
        [
            Controller("encrypted-zones", on: [.tunnelsChanged]) { pass in
                if !replica.switchingZones.isEmpty { pass.period = .milliseconds(100) }
                noteEncryptedZones()
            }
        ]
    }

    func register(in router: inout PeerRouter) {
        router.handle(PeerCalls.encryptionObstacle) { request, _ in
            try await obstacle(in: request.zone, at: request.revision)
        }
        router.handle(PeerCalls.tryEncryption) { demand, _ in try await obstacle(to: demand) }
    }

    /// Keeps the `EncryptedZones` in the node's file.
    private func noteEncryptedZones() {
        let (revision, zones) = replica.withState { ($0.topology.revision, $0.topology.encryptedZones) }
        identityFile.edit { identity in
            let noted = identity.encryptedZones
            if revision >= noted?.revision ?? 0,
                zones?.clear != noted?.clear || zones?.isSwitching != noted?.isSwitching
            {
                identity.encryptedZones = zones
            }
        }
    }

    // MARK: - The leader

    /// The hosts that aren't ready for a zone's next step, each with reason and remedy.
    func obstacles(in zone: TunnelZone) async -> [String: String] {
        // A second tunnel harms no host that lags. But protection isn't given up while the switch can't be finished.
        if zone.step == .off { return [:] }
        let state = replica.state
        let nodes = state.nodes.values.filter { state.topology.hosts[$0.name]?.tunnelAddresses[zone.name] != nil }
        let revision = state.topology.revision
        var answers = await rpc.callAll(nodes.map(\.id), PeerCalls.encryptionObstacle, (zone.name, revision))
        do { answers[replica.id] = .some(try await obstacle(in: zone.name, at: revision)) } catch {
            return [agent.host: "\(error)"]
        }
        // The others only complain of their tunnels to a host that is silent.
        let silent = nodes.filter { answers[$0.id] == nil }
        var found: [String: String] = [:]
        for node in silent.isEmpty ? nodes : silent {
            let unreachable = "its node doesn't respond: start it, or run selvage cluster remove \(node.name)"
            found[node.name] = answers[node.id, default: unreachable].map { printable($0, limit: 500) }
        }
        return found
    }

    // MARK: - Each host

    private func obstacle(in zone: String, at revision: UInt64) async throws -> String? {
        guard await applier.wait(for: revision, seconds: 1) else {
            return "it hasn't applied the last step: see its problems in selvage status"
        }
        noteEncryptedZones()
        return try await hostThread.run { obstacle(in: zone) }
    }

    private func obstacle(in name: String) -> String? {
        let state = replica.state
        guard let zone = state.topology.zones[name], let next = zone.afterNextStep else { return nil }
        if next.step == .on, !identityFile.isSaved { return "it can't write node.json: check its disk" }
        if next.carrier == zone.carrier { return nil }
        let isEncrypted = next.carrier == .esp
        let probed = agent.probedTunnels().filter { $0.isEncrypted == isEncrypted }
        for node in state.nodes.values.sorted(by: { $0.name < $1.name }) where node.id != replica.id {
            let tunnels = state.topology.tunnels(from: agent.host, to: node.name)
            guard let wanted = tunnels.first(where: { $0.zone.name == name }) else { continue }
            guard let tunnel = probed.first(where: { $0.local == wanted.local && $0.remote == wanted.remote }) else {
                return agent.tunnelProblem ?? "it has no tunnel to \(node.name) yet"
            }
            if tunnel.state == .up { continue }
            if isEncrypted, let failure = keys.statuses[tunnel.innerAddresses]?.failure {
                return "it can't get a key for the tunnel to \(node.name): \(failure.reason)"
            }
            let service = tunnel.service(
                encryptedPorts: [agent.encryptedPort, node.encryptedPort], vxlanPort: agent.topology.tunnelPort)
            return "its \(isEncrypted ? "encrypted" : "unencrypted") tunnel to \(node.name) doesn't come up: "
                + "open \(service) between \(tunnel.local) and \(keys.destination(for: tunnel.remote)), on both "
                + "hosts and along the path"
        }
        return nil
    }

    private func obstacle(to demand: TunnelDemand) async throws -> EncryptionObstacle? {
        try await hostThread.run {
            do {
                if try demand.clearZones.contains(where: crossesNAT) { throw EncryptionObstacle.translation }
                if demand.families.isEmpty { return nil }
                try datapath.tryEncryption(port: agent.encryptedPort, families: demand.families)
                return nil
            } catch let obstacle as EncryptionObstacle { return obstacle }
        }
    }

    private func crossesNAT(in zone: String) throws -> Bool {
        let outer = try OuterAddresses()
        return agent.topology.hosts.contains { name, host in
            guard let address = host.tunnelAddresses[zone] else { return false }
            return name == agent.host ? !outer.present.contains(address) : keys.destination(for: address) != address
        }
    }

    // MARK: - Clients

    /// See `ReplicatedNode.encryptionProblems(_:)`.
    func problems(of hosts: [String: TunnelDemand]) async -> [Problem] {
        if hosts.isEmpty { return [] }
        let nodes = hosts.keys.sorted().compactMap(replica.state.node(named:))
        return await nodes.concurrentMap { [self] node -> Problem? in
            guard let demand = hosts[node.name] else { return nil }
            let found =
                try? await node.id == replica.id
                ? obstacle(to: demand) : rpc.call(node.id, PeerCalls.tryEncryption, demand)
            return found.map { Problem(node.name, $0.reason, remedy: $0.remedy) }
        }
        .compactMap(\.self)
    }

    /// See `ReplicatedNode.waitForEncryption(until:)`.
    func wait(until deadline: ContinuousClock.Instant) async -> [String: String] {
        while !replica.switchingZones.isEmpty, .now < deadline, (try? await Task.sleep(for: .milliseconds(100))) != nil
        {}
        guard let zone = replica.switchingZones.first else { return [:] }
        let waiting = await obstacles(in: zone)
        return waiting.isEmpty ? [agent.host: "it is waiting for the leader to take the next step"] : waiting
    }
}

extension NodeRecord {
    var encryptedPort: UInt16 { ESP.port(forPeerPort: splitAddress(peerAddress)?.port ?? 0) }
}
