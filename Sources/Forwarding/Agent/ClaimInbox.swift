// SPDX-License-Identifier: Apache-2.0
import Datapath
import Fabric
import Simulation
import Synchronization
import Topology
import Wire

/// Claims that arrived at ports of segments, until the node takes them.
package final class ClaimInbox: Sendable {
    private let claims = Mutex<[(port: PortPath, claim: SegmentClaim)]>([])

    package init() {}

    /// Returns false if there is no room.
    func add(_ claim: SegmentClaim, at port: PortPath) -> Bool {
        claims.withLock { claims in
            guard claims.count < AgentLimits.segmentClaims else { return false }
            claims.append((port, claim))
            return true
        }
    }

    /// Removes and returns the claims, oldest first, each with the port where it arrived.
    package func take() -> [(port: PortPath, claim: SegmentClaim)] { claims.withLock { exchange(&$0, with: []) } }
}

extension PacketThread {
    /// Keeps a frame with the Ethertype of claims, if it is the claim of another port in the same segment.
    @inline(never)
    func noteClaim(_ packet: borrowing UpcallPacket, at port: PortIndex) {
        guard packet.key.etherDestination == SegmentClaim.destination,
            let claim = try? SegmentClaim(reading: [UInt8](packet.bytes.dropFirst(Int(packet.layout.network)))),
            let sender = epoch.fabric.port(claim.port),
            epoch.fabric.tables.segments.members[port.value]?.contains(sender.value) == true
        else { return }
        if !claims.add(claim, at: epoch.fabric.path(port)) { counters.rateLimited &+= 1 }
    }
}
