// SPDX-License-Identifier: Apache-2.0
import Client
import Linux
import Store
import TLS

extension Founding {
    /// How an existing node relates to the cluster of a join token.
    package enum MembershipStatus: Sendable {
        case member
        /// The node trusts the token's CA, but no other node confirmed its membership.
        case unconfirmed
        case removed
        /// The token is for another cluster, or from the other side of a CA rotation.
        case otherAuthority
    }

    /// Asks with the node's own certificate. The token's secret isn't sent, so the token may be expired or used up.
    package static func membership(of directory: NodeDirectory, in token: Token) async throws -> MembershipStatus {
        let authorities = try directory.authorities()
        guard authorities.contains(where: { $0.fingerprint == token.fingerprint }) else { return .otherAuthority }
        let credential = try directory.credential()
        // An expired certificate gets 401 too, although the node can still renew it.
        guard credential.certificate.notAfter > wallSeconds() else { return .unconfirmed }
        let context = try TLSContext(
            identity: credential, authorities: authorities, verification: .required, expiry: .leftToCaller)
        var status = MembershipStatus.unconfirmed
        // A node that lags may not know a new member yet, so one refusal doesn't decide.
        for address in token.addresses.compactMap(splitAddress) {
            let client = APIClient(.tls(host: address.host, port: address.port, context, name: nil), timeoutSeconds: 5)
            switch try? await client.send("GET", "/v1/hosts", query: [("limit", "1")]).status {
            case 200: return .member
            case 401: status = .removed
            default: break
            }
        }
        return status
    }
}
