// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowState
import Simulation
import Synchronization
import Topology
import Wire

/// Ports to outside networks. Of several ports in a segment, only one carries traffic.
extension Agent {
    /// Local ports that carry traffic for their segments now, each with the working ports of its segment.
    package func carryingPorts() -> [PortPath: Set<PortPath>] {
        fabric.carrying(state)
    }

    /// Local ports of segments, each with all ports of its segment, the preferred one first.
    package func localSegments() -> [PortPath: [PortPath]] { fabric.localSegments }

    /// The VLAN tags with which a port sends its claims.
    package func claimTags(at path: PortPath) -> [UInt16] { fabric.claimTags(at: path) }

    /// Whether a host answers on any tunnel.
    package func canReach(host: String) -> Bool { state.canReach(.host(host)) }

    /// Whether any port of a port's segment carries traffic.
    package func isCarried(segmentOf path: PortPath) -> Bool {
        fabric.isCarried(segmentOf: path, state)
    }

    /// Maximum number of stations to announce. Switches outside learn the others when they send.
    private static let mostAnnounced = 4096
    /// Frames sent in one go, and the pause before the next ones, which lets other packets through.
    private static let announcedAtOnce = 64
    private static let pause = Duration.milliseconds(10)

    /// Announces to the network behind a port the stations that are reached through it now. Otherwise the switches there keep sending to
    /// the port where they last saw a station. Like hypervisors for a machine that moved, it sends RARP requests (RFC 903) in the stations'
    /// names.
    package func announceStations(at path: PortPath) async {
        let fabric = self.fabric
        let learned = state.stations(of: .bridge(path.device))
        var frames: [[UInt8]] = []
        for (vlan, mac) in fabric.stations(beyond: path, learned: learned, state).prefix(Self.mostAnnounced) {
            guard let tag = fabric.tag(of: vlan, at: path) else { continue }
            frames.append(Frame.reverseARP(for: mac, vlan: tag))
        }
        for start in stride(from: 0, to: frames.count, by: Self.announcedAtOnce) {
            if start > 0 { try? await Task.sleep(for: Self.pause) }
            if Task.isCancelled { return }
            deliver(Array(frames[start..<min(frames.count, start + Self.announcedAtOnce)]), by: .port(path))
        }
    }
}
