// SPDX-License-Identifier: Apache-2.0
import Diagnosis
import Linux
import Store

/// Measurements from a running node to another node of its cluster.
extension Destination {
    /// - Parameters:
    ///   - ownPort: this node's peer port.
    ///   - hear: passes a request to the other node's ``ProbeListener``.
    package func examine(
        from ownPort: Int, _ listener: ProbeListener, hear: @escaping @Sendable (ProbeWatch) async throws -> Hearing
    ) async -> PathFacts {
        var probed = PathFacts(to: name, address: address)
        probed.tunnels = tunnels
        async let alone = tryAlone(listener)
        await probe(&probed, from: ownPort, hear: hear)
        let plain = await alone
        probed.peerPort = plain.peerPort
        probed.apiPort = plain.apiPort
        for index in tunnels.indices { probed.tunnels[index].pings = plain.tunnels[index].pings }
        if probed.partner == .silent, plain.apiPort?.outcome == .open, let api {
            _ = await Self.greet(api, noting: &probed)
        }
        return probed
    }

    private func probe(
        _ path: inout PathFacts, from ownPort: Int, hear: @escaping @Sendable (ProbeWatch) async throws -> Hearing
    ) async {
        let asked = wallSeconds()
        do {
            path.clockAheadSeconds = clockLead(try await hear(.greeting).clockSeconds, asked: asked)
            path.partner = .answers
        } catch {
            path.partner = .silent
            path.silence = briefly(error)
            return
        }
        let direction = datagramTarget(from: ownPort).map { Direction(to: $0, hear: hear) }
        async let datagrams = direction?.search(.datagram)
        path.tunnels = await tunnels.concurrentMap { tunnel in
            var tunnel = tunnel
            guard let target = target(of: tunnel) else { return tunnel }
            tunnel.probes = await Direction(to: target, hear: hear).search(tunnel.carrier, upTo: tunnel.mtu)
            return tunnel
        }
        path.datagrams = await datagrams
    }
}
