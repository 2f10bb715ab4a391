// SPDX-License-Identifier: Apache-2.0
import Consensus
import Controllers
import Linux
import Store
import TLS
import Topology

/// Gets a voter's ``Roster`` while this node has no leader. The leader may have joined or been promoted in log entries that
/// this node lacks, and that it wouldn't accept from a stranger.
struct RosterController: NodeService {
    let replica: Replica
    let rpc: PeerClient

    var controllers: [Controller] { [Controller("roster", on: [.clusterChanged], reconcile)] }

    func register(in router: inout PeerRouter) {
        router.handle(PeerCalls.roster) { [replica] _, _ in replica.roster }
    }

    private func reconcile(_ pass: inout Pass) async {
        let roster = replica.roster
        pass.period = roster.isRestrictive ? .seconds(1) : nil
        let claimants = replica.takeClaimants()
        guard roster.isRestrictive, replica.agreement.leader == nil else { return }
        var voters = roster.voters.compactMap { UInt64($0, radix: 16).map { NodeID($0) } }
        voters += await Array(claimants).concurrentMap { await hasSecretCAKey($0) ? $0 : nil }.compactMap(\.self)
        let rosters = await rpc.callAll(voters, PeerCalls.roster, ())
        if let newest = rosters.values.max(by: { $0.index < $1.index }) { replica.adopt(newest) }
    }

    /// Whether a node proves to be a voter, in case all voters that this node knows are gone. A worker can have certificates
    /// signed too, but none in this node's name.
    private func hasSecretCAKey(_ node: NodeID) async -> Bool {
        guard let key = try? PrivateKey(), let request = try? CertificateRequest(key: key, commonName: "proof"),
            let pem = try? await rpc.call(node, PeerCalls.signCertificate, request.pem),
            let certificate = try? Certificate(pem: pem), certificate.isFor(key),
            PeerIdentity(certificate)?.node == replica.id
        else { return false }
        let state = replica.state
        return state.authorities.values.contains {
            !state.isKnownToFormerVoter($0.fingerprint)
                && (try? Certificate(pem: $0.certificate))?.hasSigned(certificate) == true
        }
    }
}
