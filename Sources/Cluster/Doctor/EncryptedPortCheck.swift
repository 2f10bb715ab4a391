// SPDX-License-Identifier: Apache-2.0
import Answers
import Diagnosis
import Wire

/// Tests the port of encrypted tunnels in both directions, between a host that has just joined and one node.
package enum EncryptedPortCheck {
    private static let rounds = 6
    private static let pause = Duration.milliseconds(200)

    /// A node's part of one round. Doesn't block.
    ///
    /// - Returns: see ``ProbeAnswer``.
    package static func exchange(_ nonce: UInt64, with address: IPAddress, peerPort: Int, _ listener: ProbeListener)
        -> (hasHeard: Bool?, hasSent: Bool)
    {
        (hasHeard(nonce, address.family, listener), send(nonce, to: address, peerPort: peerPort))
    }

    /// The new host's part.
    ///
    /// - Parameter ask: has the node do its part of a round.
    /// - Returns: the node, and the directions in which no probe passed. What can't be tested counts as open.
    package static func run(in family: AddressFamily, ask: (_ nonce: UInt64) async throws -> ProbeAnswer) async throws
        -> (node: ProbeAnswer, isOutboundClosed: Bool, isInboundClosed: Bool)
    {
        let (nonce, listener) = (UInt64.random(in: 1..<1 << 53), ProbeListener())
        _ = hasHeard(nonce, family, listener)
        var node = try await ask(nonce)
        var closed = (outbound: false, inbound: false)
        for round in 0..<rounds {
            if round > 0 { try await Task.sleep(for: pause) }
            let hasSent = IPAddress(node.address).map { send(nonce, to: $0, peerPort: node.peerPort) } ?? false
            node = try await ask(nonce)
            closed = (hasSent && node.hasHeard == false, node.hasSent && hasHeard(nonce, family, listener) == false)
            if !closed.outbound, !closed.inbound { break }
        }
        return (node, closed.outbound, closed.inbound)
    }

    private static func hasHeard(_ nonce: UInt64, _ family: AddressFamily, _ listener: ProbeListener) -> Bool? {
        let hearing = listener.hear(ProbeWatch(nonce: nonce, carrier: .esp, isIPv6: family == .ipv6))
        return hearing.failure == nil ? hearing.largest > 0 : nil
    }

    private static func send(_ nonce: UInt64, to address: IPAddress, peerPort: Int) -> Bool {
        let round = ProbeRound(nonce: nonce, carrier: .esp, sizes: [Probe.sizes.lowerBound])
        let target = ProbeTarget(remote: address, ports: (0, UInt16(clamping: peerPort)))
        return ProbeSockets.send(round, to: target).failure == nil
    }
}
