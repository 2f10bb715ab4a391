// SPDX-License-Identifier: Apache-2.0
import Node
import Testing

@Suite struct VIPLivenessTests {
    @Test func `a stopped node keeps its addresses only while its host refuses connections`() {
        var liveness = VIPLiveness()
        func isLost(_ contact: PeerView.Contact, second: UInt64) -> Bool {
            let peer = PeerView.Peer(isVoter: true, tunnel: .unknown, contact: contact)
            liveness.update(PeerView(peers: ["h2": peer]), now: second * 1_000_000_000)
            return liveness.lost == ["h2"]
        }
        #expect(!isLost(.stopped, second: 1) && !isLost(.stopped, second: 4))
        #expect(isLost(.silent, second: 5))
    }
}
