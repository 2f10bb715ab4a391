// SPDX-License-Identifier: Apache-2.0
import API
import Consensus
import Controllers
import Endpoints
import Foundation
import Founding
import Linux
import Manifest
import ReplicaSupport
import Store
import TLS
import Testing
import Topology
import Wire

@testable import Node

/// Each controller loses its leadership in the middle of a pass. The replica still accepts writes, as a follower's does.
struct LeaderControllerTests {
    /// A cluster with the learner n2, whose replies come from ``peer(_:)``.
    private func withCluster(
        _ manifest: String = "tenants: {}", _ body: (Replica, ControllerHarness) async throws -> Void
    ) async throws {
        try await Replica.withSingleVoter { replica in
            let topology = try ManifestReader.read(manifest, file: "test").topology
            let learner = NodeRecord(
                id: NodeID(2), name: "n2", role: .learner, peerAddress: "127.0.0.2:1", apiAddress: "127.0.0.2:2",
                version: "test")
            try await replica.write([.putNode(learner)] + topology.keys.compactMap { topology[$0] }.map { .put($0) })
                .get()
            let harness = ControllerHarness(alarms: replica.alarms)
            defer { harness.runtime.cancel() }
            try await body(replica, harness)
        }
    }

    private func peer(_ register: (inout PeerRouter) -> Void) -> PeerClient {
        var router = PeerRouter { _ in .voter }
        register(&router)
        return PeerClient(own: NodeID(1)) { [router] _, number, bytes, _ in
            try await router.respond(to: NodeID(1), number, bytes)
        }
    }

    /// The effect is absent after an interrupted term, and present after the next term has begun.
    private func expectOnlyAsLeader(
        _ service: some NodeService, _ harness: ControllerHarness, at location: SourceLocation = #_sourceLocation,
        effect: () -> Bool
    ) async throws {
        try await harness.start(service.controllers)
        harness.loseLeadershipAtCheckpoint()
        try await harness.lead(term: 1)
        try await harness.advance(by: .seconds(2))
        #expect(!effect(), sourceLocation: location)
        try await harness.lead(term: 3)
        #expect(effect(), sourceLocation: location)
    }

    @Test func `a former leader places no monitor port`() async throws {
        let manifest = """
            hosts: { n1: { address: 192.0.2.1 } }
            tenants:
              t:
                bridges: { b: { subnet: 10.0.1.0/24 } }
                pools: { p: { monitor: { type: tcp }, members: [{ address: 10.0.1.11, port: 80 }] } }
                routers: { r: { links: [{ bridge: b }], vips: [{ address: 10.0.9.9, protocol: tcp, port: 80, pool: p }] } }
            """
        try await withCluster(manifest) { replica, harness in
            let controller = MonitorPortController(
                replica: replica,
                candidates: { _ in
                    harness.checkpoint()
                    return ["n1"]
                })
            try await expectOnlyAsLeader(controller, harness) {
                replica.state.topology.ports.values.contains(where: \.isMonitor)
            }
        }
    }

    @Test func `a former leader takes no encryption step, and the next term drains again`() async throws {
        try await withCluster { replica, harness in
            var zone = TunnelZone(name: "default")
            zone.encrypts = true
            try await replica.write([.put(TopologyObject(zone))]).get()
            let step = { replica.state.topology.zones["default"]?.step }
            let controller = EncryptionRolloutController(
                replica: replica,
                obstacles: { _ in
                    harness.checkpoint()
                    return [:]
                })
            try await expectOnlyAsLeader(controller, harness) { step() == .accepting }
            try await harness.advance(by: .milliseconds(600))
            try await harness.lead(term: 5)
            try await harness.advance(by: .milliseconds(400))
            #expect(step() == .sending)
            try await harness.advance(by: .milliseconds(100))
            #expect(step() == .on)
        }
    }

    @Test func `a former leader leaves no alarm about expectations`() async throws {
        let manifest = """
            tenants:
              t:
                bridges: { b: { subnet: 10.0.1.0/24, ports: { x: { address: 10.0.1.5/24 }, z: { address: 10.0.1.6/24 } } } }
                expect: [b/x cannot reach b/z tcp 22]
            """
        try await withCluster(manifest) { replica, harness in
            let controller = ExpectationController(
                replica: replica, threads: try ReportThreads(),
                withoutFailures: {
                    harness.checkpoint()
                    return $0
                })
            try await expectOnlyAsLeader(controller, harness) { replica.alarms.isRaised(.expectation) }
            harness.loseLeadershipAtCheckpoint()
            try await harness.advance(by: .seconds(2))
            #expect(!replica.alarms.isRaised(.expectation))
        }
    }

    @Test func `a former leader leaves no alarm about digests`() async throws {
        try await withCluster { replica, harness in
            let rpc = peer {
                $0.handle(PeerCalls.digests) { _, _ in
                    harness.checkpoint()
                    return [(1000, "other")]
                }
            }
            let controller = DigestController(name: "n1", replica: replica, rpc: rpc) { [(1000, "own")] }
            try await expectOnlyAsLeader(controller, harness) { replica.alarms.isRaised(.digest) }
        }
    }

    @Test func `a former leader activates no CA`() async throws {
        try await withCluster { replica, harness in
            for (name, state) in [("old", AuthorityRecord.State.active), ("new", .trusted)] {
                let certificate = try Founding.makeAuthority(ofCluster: "c", now: wallSeconds()).certificate
                let record = AuthorityRecord(
                    fingerprint: name, certificate: try certificate.pem(), state: state, notAfter: certificate.notAfter)
                try await replica.write([.putAuthority(record)]).get()
            }
            let rpc = peer {
                $0.handle(PeerCalls.trustsCA) { _, _ in
                    harness.checkpoint()
                    return true
                }
            }
            let controller = CARotationController(
                replica: replica, rpc: rpc, isClockSettled: { true },
                ownReadiness: { _ in .init(trusts: true, hasKey: true) })
            try await expectOnlyAsLeader(controller, harness) { replica.state.activeAuthority?.fingerprint == "new" }
        }
    }

    @Test func `a former leader activates no flow state key`() async throws {
        let directory = NSTemporaryDirectory() + "selvage-keys-\(UUID().uuidString)"
        try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: true)
        defer { try? FileManager.default.removeItem(atPath: directory) }
        try await withCluster { replica, harness in
            let rpc = peer {
                $0.handle(PeerCalls.hasStateKey) { _, _ in
                    harness.checkpoint()
                    return true
                }
            }
            let controller = FlowStateKeyController(
                replica: replica, rpc: rpc, keys: try StateKeys(NodeDirectory(directory)),
                fileThread: try SerialThread("test"), useSecrets: { _ in })
            for _ in 1...2 { try await controller.installSecret(replica.state) }
            try await expectOnlyAsLeader(controller, harness) { replica.state.stateKeys[2]?.state == .active }
        }
    }

    @Test func `a former leader stops between two rollbacks, and the next term keeps the deadline`() async throws {
        let harness = ControllerHarness()
        let trial = Trial(seconds: 10, tenant: nil)
        let controller = RollbackController(
            alarms: harness.alarms,
            unconfirmed: { [7: trial, 8: trial].filter { !harness.records.contains(Int($0.key)) } },
            rollBack: { revision, _ in
                harness.record(Int(revision))
                harness.checkpoint()
            })
        try await harness.start(controller.controllers)
        try await harness.advance(by: .seconds(9))
        try await harness.lead(term: 1)
        #expect(harness.records.isEmpty)
        harness.loseLeadershipAtCheckpoint()
        try await harness.advance(by: .seconds(1))
        #expect(harness.records == [8])
        try await harness.lead(term: 3)
        #expect(harness.records == [8, 7])
    }
}
