// SPDX-License-Identifier: Apache-2.0
import Answers
import Client
import Doctor
import Founding
import Store
import TLS
import Wire

/// Checks of a new node in an encrypted cluster. They only warn, because the host may be prepared later.
extension Founding.Node {
    private var tunnelFamily: AddressFamily? { tunnelAddress.flatMap { IPAddress($0) }?.family }

    func encryptionWarnings() -> [String] {
        guard let failure = tunnelFamily.flatMap(HostSurvey.encryptionFailure) else { return [] }
        return [
            "warning: this host's kernel can't encrypt (\(failure)), so its node will use the slower userspace datapath: "
                + "check that /etc/modprobe.d allows xfrm_user, xfrm_interface, esp4, esp6 and chacha20poly1305"
        ]
    }

    /// Tests the port of encrypted tunnels with the first node of the token that takes part.
    ///
    /// - Parameter isBehindNAT: whether only this host's own packets need to arrive.
    func closedPortWarnings(in directory: NodeDirectory, toward token: Founding.Token, isBehindNAT: Bool) async
        -> [String]
    {
        guard let tunnelFamily, let ownPort = splitAddress(peerAddress)?.port,
            let context = try? TLSContext(
                identity: directory.credential(), authorities: directory.authorities(), verification: .required,
                expiry: .leftToCaller)
        else { return [] }
        for address in token.addresses.compactMap(splitAddress) {
            let client = APIClient(.tls(host: address.host, port: address.port, context, name: nil), timeoutSeconds: 2)
            let result = try? await EncryptedPortCheck.run(in: tunnelFamily) {
                try await client.value("POST", "/v1/cluster/probes", query: [("nonce", "\($0)")])
            }
            guard let (node, isOutboundClosed, isInboundClosed) = result else { continue }
            let paths = [
                (isOutboundClosed, name, node.host, node.peerPort),
                (isInboundClosed && !isBehindNAT, node.host, name, ownPort),
            ]
            return paths.filter(\.0).map { _, from, to, peerPort in
                "warning: encrypted tunnels need UDP port \(ESP.port(forPeerPort: peerPort)), but probes from \(from) "
                    + "don't reach it on \(to): open it there and along the path, then run selvage doctor"
            }
        }
        return []
    }
}
