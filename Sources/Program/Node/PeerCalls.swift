// SPDX-License-Identifier: Apache-2.0
import API
import Answers
import Consensus
import Datapath
import Diagnosis
import Doctor
import Encryption
import Endpoints
import Fields
import FoundationEssentials
import Founding
import HostSide
import Log
import Machines
import Store
import Topology
import Wire

/// The calls between nodes, besides Raft's messages. The store handles number 40 itself (`MemberCheck`).
enum PeerCalls {
    /// Whether a revision is in force before the timeout.
    static let awaitRevision = PeerCall<(revision: UInt64, milliseconds: UInt32), Bool>(
        1, by: .members,
        .binary {
            $0.number($1.revision)
            $0.number($1.milliseconds)
        } read: {
            (try $0.number(), try $0.number())
        }, .flag, timeout: .seconds(2))
    /// The leader's view of the other nodes, by ID.
    static let replicationStatus = PeerCall<Void, [String: PeerKnowledge]>(
        2, by: .members, .empty, .json, timeout: .seconds(2))
    /// From a CSR to the caller's certificate, both in PEM.
    static let signCertificate = PeerCall(3, by: .members, .text, .text)
    /// From a fingerprint to the key in PEM.
    static let caKey = PeerCall(4, by: .voters, .text, .bytes)
    static let transferLeadership = PeerCall<NodeID, Void>(
        5, by: .allButWorkers, .binary(write: { $0.number($1.value) }, read: { NodeID(try $0.number()) }), .empty,
        timeout: .seconds(5))
    /// A forwarded diagnostic request of the API. `NodeQuestion` encodes both directions, and says who may ask.
    static let report = PeerCall(6, by: .members, .bytes, .bytes, timeout: .seconds(1))
    /// Digests of another version can't be compared, and decode to an empty list.
    static let digests = PeerCall<Void, [DigestController.Entry]>(
        7, by: .members, .empty,
        .binary { out, entries in
            out.number(StateDigest.version)
            out.list(entries) { out, entry in
                out.number(entry.index)
                out.text(entry.digest)
            }
        } read: { reader in
            guard try reader.number(UInt8.self) == StateDigest.version else { return [] }
            return try reader.list { reader throws(MalformedBytes) in (try reader.number(), try reader.text()) }
        })
    /// This request and the next are fingerprints.
    static let hasCAKey = PeerCall(8, by: .members, .text, .flag)
    static let trustsCA = PeerCall(9, by: .allButWorkers, .text, .flag)
    /// Anti-entropy: the reply has the differing buckets, their rows and the next cursor, as `StateTable` encodes them.
    static let compareState = PeerCall<(cursor: UInt64, digests: [UInt8]), [UInt8]>(
        10, by: .members,
        .binary {
            $0.number($1.cursor)
            $0.data($1.digests)
        } read: {
            (try $0.number(), try $0.data())
        }, .bytes, timeout: .seconds(1))
    static let offerState = PeerCall(11, by: .members, .bytes, .empty, timeout: .seconds(1))
    /// This request and the next are fingerprints of flow state keys.
    static let stateKey = PeerCall(12, by: .members, .text, .bytes, timeout: .seconds(2))
    static let hasStateKey = PeerCall(13, by: .members, .text, .flag, timeout: .seconds(2))
    /// The interfaces that the host can't do without, each with the reason.
    static let vitalInterfaces = PeerCall<Void, [String: String]>(20, by: .members, .empty, .json, timeout: .seconds(1))
    static let releaseInterface = PeerCall<String, ReleaseOutcome>(21, by: .allButWorkers, .text, .json)
    /// From names of Linux bridges to the reasons why the host needs them itself.
    static let hostBridgeRefusals = PeerCall<[String], [String: String]>(
        23, by: .members, .json, .json, timeout: .seconds(1))
    static let exposure = PeerCall<Void, Exposure>(
        22, by: .members, .empty,
        PeerCodec(encode: { $0.value(.api).json }, decode: { try Exposure(checking: Value(json: $0), as: "host") }),
        timeout: .seconds(1))
    /// Exchanges the time of day.
    static let clock = PeerCall(31, by: .members, .optional(unixTime), unixTime, timeout: .seconds(1))
    static let examine = PeerCall<Void, HostFacts>(
        50, by: .members, .empty, .json, timeout: .seconds(DoctorLimits.examinationSeconds))
    static let listenForProbes = PeerCall<ProbeWatch, Hearing>(
        51, by: .members, .json, .json, timeout: .seconds(DoctorLimits.answerSeconds))
    /// The node's own addresses and the new addresses of others that it was given, by host.
    static let addresses = PeerCall<Void, [String: HostAddresses]>(
        60, by: .members, .empty, .json, timeout: .seconds(1))
    static let standing = PeerCall<Void, Standing>(70, by: .members, .empty, .json)
    static let vipClaims = PeerCall(
        71, by: .members, VIPClaimExchange.codec, VIPClaimExchange.codec, timeout: .seconds(1))
    /// Carries a `StreamBatch` where UDP fails. The reply says whether the node has the active key.
    static let streamState = PeerCall(80, by: .members, .bytes, .flag, timeout: .seconds(1))
    static let tunnelKey = PeerCall<TunnelKeyRequest, KeyGrant>(
        90, by: .members, PeerCodec(encode: { $0.bytes }, decode: { try TunnelKeyRequest(reading: $0) }),
        PeerCodec(encode: { $0.bytes }, decode: { try KeyGrant(reading: $0) }), timeout: .seconds(2))
    /// The reason why the host isn't ready for a zone's next encryption step, if any.
    static let encryptionObstacle = PeerCall<(zone: String, revision: UInt64), String?>(
        91, by: .members,
        .binary {
            $0.text($1.zone)
            $0.number($1.revision)
        } read: {
            (try $0.text(), try $0.number())
        }, .optional(.text), timeout: .seconds(2))
    static let tryEncryption = PeerCall<TunnelDemand, EncryptionObstacle?>(
        92, by: .allButWorkers, .json, .optional(.json), timeout: .seconds(5))
    /// Neutron's driver has compared its resources. The request is the problem, or empty.
    static let neutronCompared = PeerCall(100, by: .allButWorkers, .text, .empty, timeout: .seconds(2))
    /// Sets the level if one is given.
    static let logLevel = PeerCall<LogLevel?, LogLevel>(110, by: .allButWorkers, .json, .json)

    /// The tenants whose Kubernetes API server the node reaches.
    static let kubernetesTenants = PeerCall<Void, Set<String>>(120, by: .members, .empty, .json, timeout: .seconds(4))

    static let logStanding = PeerCall<Void, LogStanding>(130, by: .members, .empty, .json)

    static let roster = PeerCall<Void, Roster>(140, by: .members, .empty, .json, timeout: .seconds(1))

    private static let unixTime = PeerCodec<Int64>.binary(
        write: { $0.number(UInt64(bitPattern: $1)) }, read: { Int64(bitPattern: try $0.number()) })
}

extension PeerCodec where Message: Codable {
    fileprivate static var json: Self {
        Self(
            encode: { Array(try JSONEncoder().encode($0)) },
            decode: { try JSONDecoder().decode(Message.self, from: Data($0)) })
    }
}

extension PeerClient {
    /// Whether a node replies within a second. Uses a call without effect that all versions know.
    @discardableResult
    func ping(_ node: NodeID) async -> Bool {
        (try? await call(node, PeerCalls.hasStateKey, "", timeout: .seconds(1))) != nil
    }
}
