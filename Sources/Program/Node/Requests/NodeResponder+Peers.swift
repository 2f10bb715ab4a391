// SPDX-License-Identifier: Apache-2.0
import API
import Agent
import Consensus
import Fields
import Foundation
import Founding
import HostSide
import NIOCore
import Store
import TLS
import Wire

/// Requests between nodes besides the messages of the log's replication. The cases name the contents: request -> answer.
/// The store answers number 40 itself (`MemberCheck`).
enum PeerMethod: UInt8 {
    /// Wait until a revision is in force: revision, timeout in milliseconds -> 1, or 0 after the timeout.
    case await = 1
    /// The leader's view of the other nodes: empty -> JSON of ``PeerKnowledge`` by id.
    case knowledge = 2
    /// Sign a certificate for the requesting node: PEM of the request -> PEM of the certificate.
    case sign = 3
    /// Send the key of an authority, to voters only: fingerprint -> PEM.
    case authorityKey = 4
    /// Transfer leadership: id of the new leader -> empty.
    case transfer = 5
    /// Answer a diagnostic tool: request of a ``NodeQuestion`` -> its response.
    case tool = 6
    /// Digests of the cluster's state: empty -> version of the digest, then a list of log index and digest.
    case digests = 7
    /// Whether the node has the key of an authority: fingerprint -> 0 or 1.
    case hasKey = 8
    /// Whether the node trusts an authority: fingerprint -> 0 or 1.
    case trusts = 9
    /// Compare flow state: cursor, digests of the requester's tables -> differing buckets, next cursor, rows of these buckets.
    case compareState = 10
    /// Offer rows of flow state: rows -> empty.
    case offerState = 11
    /// Send a secret for flow state: fingerprint -> secret.
    case stateSecret = 12
    /// Whether the node has a secret for flow state: fingerprint -> 0 or 1. With an empty fingerprint, checks that the node answers.
    case hasStateSecret = 13
    /// Datagrams of flow state that UDP may not deliver: ``StreamBatch`` -> whether the node has the active secret, 0 or 1.
    case streamState = 80
    /// The interfaces that the host can't do without: empty -> JSON of reasons by interface.
    case vitalInterfaces = 20
    /// Give a closed interface back to the host: its name -> JSON of ``ReleaseOutcome``.
    case release = 21
    /// The host's addresses and published ports: empty -> JSON of `Exposure`.
    case exposure = 22
    /// The host's time of day, seconds since the Unix epoch: empty, or the requester's -> 8 bytes.
    case clock = 31
    /// The node's own addresses, and new ones of others that it was given: empty -> JSON of `HostAddresses` by host.
    case addresses = 60
    /// Measure the host and its paths for `selvage doctor`: empty -> JSON of `HostFacts`.
    case examine = 50
    /// Listen for doctor's probes: JSON of a `ProbeWatch` -> JSON of a `Hearing`.
    case hearProbes = 51
    /// The node's leader, tunnels and working uplinks: empty -> JSON of ``Standing``.
    case standing = 70
    /// Draw and install a key for the requester's encrypted packets: `TunnelKeyRequest` -> `KeyGrant`.
    case tunnelKey = 90
    /// Whether the host is ready for a zone's next step of encryption: zone, revision -> empty, or the reason why not.
    case encryptionStep = 91
    /// Whether the host can switch: JSON of `TunnelDemand` -> empty, or JSON of `EncryptionObstacle`.
    case tryEncryption = 92
    /// Neutron's driver has compared its resources: the problem, or empty -> empty.
    case compared = 100
}

extension NodeResponder {
    func answer(_ node: NodeID, _ method: UInt8, _ bytes: [UInt8]) async throws -> [UInt8] {
        switch PeerMethod(rawValue: method) {
        case .await:
            var reader = ByteReader(bytes)
            let revision: UInt64 = try reader.number()
            let milliseconds: UInt32 = try reader.number()
            return [await waitHere(for: revision, seconds: Double(milliseconds) / 1000) ? 1 : 0]
        case .knowledge: return Array(try JSONEncoder().encode(try await PeerKnowledge.all(replica.status())))
        case .sign:
            guard let record = replica.state.nodes[node] else {
                throw StoreRefusal.refused("node \(node) is none of this cluster", "let it join")
            }
            let request = CertificateRequest(pem: String(decoding: bytes, as: UTF8.self))
            let certificate = try certificates.sign(request, for: record, replica.state, now: replica.timeOfDay.now)
            return Array(try certificate.pem().utf8)
        case .clock: return context.clocks.answer(bytes, from: node)
        case .authorityKey:
            // Any voter may have to sign. Other nodes never get the key.
            guard replica.state.nodes[node]?.role == .voter else {
                throw StoreRefusal.refused("only voters get the authority's key", "promote the node")
            }
            guard let key = try certificates.key(String(decoding: bytes, as: UTF8.self)) else {
                throw Certificates.noKey
            }
            return key
        case .transfer:
            var reader = ByteReader(bytes)
            try await replica.transfer(to: NodeID(try reader.number()))
            return []
        case .compared:
            openStack.compared(problem: String(decoding: bytes, as: UTF8.self))
            return []
        case .tool: return try await Questions.answer(forwarded: bytes, on: reports)
        case .digests:
            var out = ByteWriter()
            out.number(StateDigest.version)
            out.list(try await replica.status().digests) { out, entry in
                out.number(entry.index)
                out.text(entry.digest.description)
            }
            return out.bytes
        case .hasKey: return [certificates.hasKey(String(decoding: bytes, as: UTF8.self)) ? 1 : 0]
        case .trusts: return [certificates.trusts(String(decoding: bytes, as: UTF8.self)) ? 1 : 0]
        case .compareState: return try flowState.answer(bytes)
        case .offerState:
            flowState.take(bytes)
            return []
        case .streamState:
            try flowState.take(streamed: bytes, from: node)
            return [flowState.hasActiveSecret ? 1 : 0]
        case .stateSecret:
            guard replica.state.nodes[node] != nil,
                let secret = flowState.keys[String(decoding: bytes, as: UTF8.self)]
            else { throw StoreRefusal.refused("this node doesn't have that secret", "ask another node") }
            return secret
        case .hasStateSecret: return [flowState.keys[String(decoding: bytes, as: UTF8.self)] == nil ? 0 : 1]
        case .standing: return Array(try JSONEncoder().encode(gateway.standing(for: node)))
        case .exposure: return try await host.exposure().value(.api).json
        case .vitalInterfaces: return Array(try JSONEncoder().encode(context.agent.vitalInterfaces))
        case .release:
            return Array(try JSONEncoder().encode(try await releaseHere(String(decoding: bytes, as: UTF8.self))))
        case .addresses: return Array(try JSONEncoder().encode(context.identityFile.current.changes))
        case .tunnelKey: return try await keys.grant(bytes, to: node)
        case .encryptionStep: return try await encryption.answerStep(bytes)
        case .tryEncryption: return try await encryption.answerTrial(bytes)
        case .examine: return try await examiner.answerExamine()
        case .hearProbes: return try examiner.answerHear(bytes)
        case nil: throw StoreRefusal.refused("this version doesn't know request \(method)", "upgrade the node")
        }
    }

    /// The leader's view of the other nodes; `nil` if no leader answers.
    func leaderKnowledge() async -> [String: PeerKnowledge]? {
        guard let leader = replica.agreement.leader else { return nil }
        if leader == replica.id { return try? await PeerKnowledge.all(replica.status()) }
        guard let bytes = try? await context.ask(leader, .knowledge, seconds: 2) else { return nil }
        return try? JSONDecoder().decode([String: PeerKnowledge].self, from: Data(bytes))
    }
}
