// SPDX-License-Identifier: Apache-2.0
import API
import Agent
import Consensus
import Datapath
import Doctor
import Encryption
import Endpoints
import FoundationEssentials
import Founding
import Gossip
import Linux
import Store
import Synchronization
import Topology
import Wire

/// Takes zones through their `EncryptionStep`s. The leader asks the nodes of all hosts in a zone, and logs the next step
/// when each has the current one in force, and the tunnels of the next one work.
final class EncryptionSwitch: NodeService {
    private let context: NodeContext
    private let follower: Follower
    private let keys: KeyService
    private let changes = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))

    private static let interval = Duration.milliseconds(100)
    /// Time for packets that are on their way, or in a queue, before their tunnel is closed.
    private static let drainTime = Duration.milliseconds(500)
    /// Time at one step after which the leader raises an alarm, and asks only once a second.
    private static let alarmDelay = Duration.seconds(5)

    init(_ context: NodeContext, _ follower: Follower, _ keys: KeyService) {
        self.context = context
        self.follower = follower
        self.keys = keys
    }

    private var switchingZones: [TunnelZone] {
        context.replica.withState { $0.topology.zones.values.filter { $0.afterNextStep != nil } }.sorted {
            $0.name < $1.name
        }
    }

    func handle(_ event: NodeEvent) {
        if case .tunnelsChanged = event { changes.continuation.yield() }
    }

    func run() async {
        changes.continuation.yield()
        for await _ in changes.stream {
            var lastProgress = ContinuousClock.now
            repeat {
                noteEncryptedZones()
                let zones = context.replica.agreement.leader == context.replica.id ? switchingZones : []
                var alarms: [Alarm] = []
                for zone in zones { alarms += await advance(zone) }
                if alarms.isEmpty { lastProgress = .now }
                let isStuck = lastProgress + Self.alarmDelay < .now
                context.alarms.set(.encryption, isStuck ? alarms : [])
                guard await Beat.next(isStuck ? .seconds(1) : Self.interval) else { return }
            } while !switchingZones.isEmpty
        }
    }

    /// Keeps the `EncryptedZones` in the node's file.
    private func noteEncryptedZones() {
        let (revision, zones) = context.replica.withState { ($0.topology.revision, $0.topology.encryptedZones) }
        context.identityFile.edit { identity in
            let noted = identity.encryptedZones
            if revision >= noted?.revision ?? 0,
                zones?.clear != noted?.clear || zones?.isSwitching != noted?.isSwitching
            {
                identity.encryptedZones = zones
            }
        }
    }

    // MARK: - The leader

    /// Takes the next step, or returns an alarm for each host that holds it up.
    private func advance(_ zone: TunnelZone) async -> [Alarm] {
        guard let next = zone.afterNextStep else { return [] }
        let waiting = await obstacles(in: zone)
        guard waiting.isEmpty else {
            let subject = "switching encryption \(zone.encrypts ? "on" : "off") in the zone \(zone.name)"
            let risk =
                zone.step == .on
                ? "" : ", and hosts \(zone.carrier == .esp ? "accept" : "send") clear packets meanwhile"
            return waiting.sorted(by: <).map { host, reason in
                Alarm(
                    .encryption, about: "\(zone.name) \(host)",
                    "\(subject) waits for \(host)\(risk)", remedy: reason)
            }
        }
        if next.afterNextStep == nil { try? await Task.sleep(for: Self.drainTime) }
        let outcome = await context.replica.write { draft in
            guard draft.topology.zones[zone.name] == zone else { return false }
            draft.put(TopologyObject(next))
            return true
        }
        switch outcome {
        case .done(true, _): context.say("encryption of the zone \(zone.name): \(next.step.rawValue)")
        // The next round finds out whether it is still needed.
        case .done, .refused, .unknown: break
        }
        return []
    }

    /// The hosts that aren't ready for a zone's next step, each with reason and remedy.
    private func obstacles(in zone: TunnelZone) async -> [String: String] {
        // A second tunnel harms no host that lags. But protection isn't given up while the switch can't be finished.
        if zone.step == .off { return [:] }
        let state = context.replica.state
        let nodes = state.nodes.values.filter { state.topology.hosts[$0.name]?.tunnelAddresses[zone.name] != nil }
        var request = ByteWriter()
        request.text(zone.name)
        request.number(state.topology.revision)
        var answers = await context.askOthers(nodes.map(\.id), .encryptionStep, request.bytes)
        answers[context.replica.id] = try? await answerStep(request.bytes)
        // The others only complain of their tunnels to a host that is silent.
        let silent = nodes.filter { answers[$0.id] == nil }
        var found: [String: String] = [:]
        for node in silent.isEmpty ? nodes : silent where answers[node.id] != [] {
            found[node.name] =
                answers[node.id].map { printable(String(decoding: $0, as: UTF8.self), limit: 500) }
                ?? "its node doesn't answer: start it, or run selvage cluster remove \(node.name)"
        }
        return found
    }

    // MARK: - Each host

    /// Answers `PeerMethod.encryptionStep`.
    func answerStep(_ request: [UInt8]) async throws -> [UInt8] {
        var reader = ByteReader(request)
        let zone = try reader.text()
        guard await follower.wait(for: try reader.number(), seconds: 1) else {
            return Array("it hasn't applied the last step: see its problems in selvage status".utf8)
        }
        noteEncryptedZones()
        return Array(await context.hostThread.run { [self] in obstacle(in: zone) ?? "" }.utf8)
    }

    private func obstacle(in name: String) -> String? {
        let state = context.replica.state
        guard let zone = state.topology.zones[name], let next = zone.afterNextStep else { return nil }
        if next.step == .on, !context.identityFile.isSaved { return "it can't write node.json: check its disk" }
        if next.carrier == zone.carrier { return nil }
        let isEncrypted = next.carrier == .esp
        let probed = context.agent.probedTunnels().filter { $0.isEncrypted == isEncrypted }
        for node in state.nodes.values.sorted(by: { $0.name < $1.name }) where node.id != context.replica.id {
            let tunnels = state.topology.tunnels(from: context.name, to: node.name)
            guard let wanted = tunnels.first(where: { $0.zone.name == name }) else { continue }
            guard let tunnel = probed.first(where: { $0.local == wanted.local && $0.remote == wanted.remote }) else {
                return context.agent.tunnelProblem ?? "it has no tunnel to \(node.name) yet"
            }
            if tunnel.state == .up { continue }
            if isEncrypted, let failure = keys.statuses[tunnel.innerAddresses]?.failure {
                return "it gets no key for the tunnel to \(node.name): \(failure.reason)"
            }
            let service = tunnel.service(encryptedPorts: [context.agent.encryptedPort, node.encryptedPort])
            return "its \(isEncrypted ? "encrypted" : "clear") tunnel to \(node.name) doesn't come up: "
                + "open \(service) between \(tunnel.local) and \(keys.destination(for: tunnel.remote)), on both hosts and on the way"
        }
        return nil
    }

    /// Answers `PeerMethod.tryEncryption`.
    func answerTrial(_ request: [UInt8]) async throws -> [UInt8] {
        let demand = try JSONDecoder().decode(TunnelDemand.self, from: Data(request))
        return try await context.hostThread.run { [self] in
            do {
                if try demand.clearZones.contains(where: crossesNAT) { throw EncryptionObstacle.translation }
                if demand.families.isEmpty { return [] }
                try context.datapath.tryEncryption(port: context.agent.encryptedPort, families: demand.families)
                return []
            } catch let obstacle as EncryptionObstacle { return Array(try JSONEncoder().encode(obstacle)) }
        }
    }

    private func crossesNAT(in zone: String) throws -> Bool {
        let outer = try OuterAddresses()
        return context.agent.topology.hosts.contains { name, host in
            guard let address = host.tunnelAddresses[zone] else { return false }
            return name == context.name ? !outer.present.contains(address) : keys.destination(for: address) != address
        }
    }

    // MARK: - Clients

    /// See `ReplicatedNode.encryptionProblems(_:)`.
    func problems(of hosts: [String: TunnelDemand]) async -> [Problem] {
        if hosts.isEmpty { return [] }
        let nodes = hosts.keys.sorted().compactMap(context.replica.state.node(named:))
        return await nodes.concurrentMap { [self] node -> Problem? in
            guard let request = try? Array(JSONEncoder().encode(hosts[node.name])) else { return nil }
            let answer =
                try? await node.id == context.replica.id
                ? answerTrial(request) : context.ask(node.id, .tryEncryption, request, seconds: 5)
            let obstacle = try? JSONDecoder().decode(EncryptionObstacle.self, from: Data(answer ?? []))
            return obstacle.map { Problem(node.name, $0.reason, remedy: $0.remedy) }
        }
        .compactMap(\.self)
    }

    /// See `ReplicatedNode.waitForEncryption(until:)`.
    func wait(until deadline: ContinuousClock.Instant) async -> [String: String] {
        while !switchingZones.isEmpty, .now < deadline, await Beat.next(Self.interval) {}
        guard let zone = switchingZones.first else { return [:] }
        let waiting = await obstacles(in: zone)
        return waiting.isEmpty ? [context.name: "it waits for the leader to take the next step"] : waiting
    }
}

extension NodeRecord {
    var encryptedPort: UInt16 { ESP.port(forPeerPort: splitAddress(peerAddress)?.port ?? 0) }
}
