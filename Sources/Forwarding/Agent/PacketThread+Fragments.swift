// SPDX-License-Identifier: Apache-2.0
import Datapath
import Simulation
import Wire

/// Packets that a router fragments because the next link has a smaller MTU.
extension PacketThread {
    /// Sends the packet that was simulated last in fragments.
    ///
    /// - Parameter actions: the actions of the verdict.
    func sendFragments(of packet: consuming OwnedPacket, _ actions: [Action], _ thread: any DatapathThread) {
        guard let output = simulator.verdict.outputs.first else { return }
        // Rewrite the headers of the whole packet first: later fragments have no ports.
        packet.completeChecksum()
        let whole = simulator.verdict.frame(packet.bytes, leavingAs: output.header)
        let steps = withoutRewrites(actions)
        for piece in Frame.fragments(whole, size: Int(simulator.verdict.fragmentSize)) {
            thread.execute(steps, on: OwnedPacket(bytes: piece))
        }
    }

    private func withoutRewrites(_ actions: [Action]) -> [Action] {
        actions.compactMap { action in
            switch action {
            case .setEthernet, .setIPv4, .setIPv6, .setPorts, .pushVLAN, .popVLAN: nil
            case .metered(let meter, let steps): .metered(meter, withoutRewrites(steps))
            default: action
            }
        }
    }
}
