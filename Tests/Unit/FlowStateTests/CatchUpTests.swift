// SPDX-License-Identifier: Apache-2.0
import Gossip
import Testing

@testable import FlowState

@Suite struct CatchUpTests {
    @Test func `connections are picked up when all peers were compared, or a second after the first`() {
        var catchUp = CatchUp()
        catchUp.setPeers([PeerID(2), PeerID(3)])
        #expect(!catchUp.isCaughtUp && !catchUp.mayPickUp(now: .max))
        catchUp.compared(PeerID(2), now: 5)
        #expect(catchUp.isCaughtUp && !catchUp.mayPickUp(now: 6))
        #expect(catchUp.mayPickUp(now: 5 + CatchUp.patience))
        catchUp.compared(PeerID(3), now: 7)
        catchUp.setPeers([PeerID(2), PeerID(3), PeerID(4)])
        #expect(catchUp.mayPickUp(now: 7), "a host that joins knows nothing of earlier connections")
    }
}
