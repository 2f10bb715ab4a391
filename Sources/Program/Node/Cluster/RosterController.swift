// SPDX-License-Identifier: Apache-2.0
import Consensus
import Controllers
import Linux
import Store
import TLS
import Topology

/// Gets a voter's ``Roster`` while this node has no leader. The leader may have joined or been promoted in log entries that
/// this node lacks, and that it wouldn't accept from an unknown node.
struct RosterController: NodeService {
    let replica: Replica
    let rpc: PeerClient
    /// The fingerprint of the trusted CA that has signed a certificate.
    let authority: @Sendable (Certificate) -> String?

    var controllers: [Controller] { [Controller("roster", on: [.clusterChanged], reconcile)] }

    func register(in router: inout PeerRouter) {
        router.handle(PeerCalls.roster) { [replica] _, _ in replica.roster }
    }

    private func reconcile(_ pass: inout Pass) async {
        let (roster, claimants) = (replica.roster, replica.takeClaimants())
        guard roster.isRestrictive || replica.hasAdoptedRoster else { return pass.period = nil }
        pass.period = .seconds(1)
        guard replica.agreement.leader == nil else {
            if replica.hasAdoptedRoster { try? await replica.dropAdoptedRoster() }
            return
        }
        let known = roster.voters.compactMap { UInt64($0, radix: 16).map { NodeID($0) } }
        let proven = await Array(claimants).concurrentMap { await hasSecretCAKey($0) ? $0 : nil }.compactMap(\.self)
        let rosters = await rpc.callAll(known + proven, PeerCalls.roster, ()).values
        if let newest = rosters.max(by: { $0.index < $1.index }) { replica.adopt(newest) }
    }

    /// Whether a node proves to be a voter, in case all voters that this node knows are gone. A worker can have certificates
    /// signed too, but none in this node's name.
    private func hasSecretCAKey(_ node: NodeID) async -> Bool {
        guard let key = try? PrivateKey(), let request = try? CertificateRequest(key: key, commonName: "proof"),
            let pem = try? await rpc.call(node, PeerCalls.signCertificate, request.pem),
            let certificate = try? Certificate(pem: pem), certificate.isFor(key),
            PeerIdentity(certificate)?.node == replica.id, let signer = authority(certificate)
        else { return false }
        // A node that has only just joined has an empty state. It knows the CAs and the roster from its join.
        return !replica.state.isKnownToFormerVoter(signer) && !replica.roster.exposedAuthorities.contains(signer)
    }
}
