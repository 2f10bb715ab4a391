// SPDX-License-Identifier: Apache-2.0
import CLinux
import Glibc
import Linux
import Wire

/// Graceful end of a routing daemon whose node was killed, if the datapath ended with the node. Neighbors without BFD would otherwise send
/// packets here until the hold time is over.
///
/// The daemon is ended, and its last BGP and BFD packets are carried between its interface and the uplink's. The kernel's datapath outlives
/// the node. It needs no relay: packets are still forwarded, and neighbors should keep their routes.
package struct GracefulShutdownRelay: Sendable {
    package let uplink: String
    /// Interface on the host that leads to the daemon.
    package let daemon: String
    /// Terminal socket of FRRouting's bgpd, which notifies peers only on command; `nil` for BIRD.
    package var terminal: String?

    package init(uplink: String, daemon: String, terminal: String? = nil) {
        self.uplink = uplink
        self.daemon = daemon
        self.terminal = terminal
    }

    /// Subcommand of this program that runs a relay.
    package static let subcommand = "farewell"

    /// Command line that runs the relay in a process of its own. Process IDs are to be appended. `nil` if this program
    /// isn't found.
    var command: [String]? {
        guard let program = Self.program else { return nil }
        return [program, Self.subcommand] + (terminal.map { ["--terminal", $0] } ?? []) + [uplink, daemon]
    }

    /// Path of this program. If the file was replaced, the new one has the same path.
    private static let program: String? = {
        guard let path = targetOfLink("/proc/self/exe") else { return nil }
        let gone = " (deleted)"
        return path.hasSuffix(gone) ? String(path.dropLast(gone.count)) : path
    }()

    // MARK: - Carrying

    /// Time until the daemons are killed, nanoseconds.
    private static let patience: UInt64 = 1_000_000_000
    /// Time limit of the whole relay, nanoseconds.
    private static let longest: UInt64 = 2_000_000_000
    /// Silence after the daemons' end that ends the relay, nanoseconds. It is longer than TCP's first retransmission
    /// timeout.
    private static let silence: UInt64 = 250_000_000
    /// Room for a frame of up to 64 KiB before segmentation, and its `struct virtio_net_hdr`.
    private static let bufferSize = 66_000
    private static let headSize = 10

    /// Ends the daemons, and carries the packets of their sessions meanwhile.
    package func run(_ processes: [Int32]) {
        let directions = [(daemon, uplink), (uplink, daemon)].compactMap(Direction.init)
        let began = monotonicNanoseconds()
        if let terminal { try? FRRTerminal(path: terminal, patienceSeconds: 1).endSessions() }
        for pid in processes { kill(pid, SIGTERM) }
        var last = began
        var hasKilled = false
        var buffer = [UInt8](repeating: 0, count: Self.bufferSize)
        while true {
            let now = monotonicNanoseconds()
            let left = processes.filter { RunningProcess($0).name != nil }
            if left.isEmpty, now - last > Self.silence || directions.count < 2 { return }
            if now - began > Self.longest { return }
            if !hasKilled, now - began > Self.patience {
                for pid in left { kill(pid, SIGKILL) }
                hasKilled = true
            }
            var polls = directions.map { pollfd(fd: $0.from.number, events: Int16(POLLIN), revents: 0) }
            poll(&polls, nfds_t(polls.count), 10)
            for direction in directions where direction.carry(&buffer) { last = monotonicNanoseconds() }
        }
    }

    /// Carries the last packets of a daemon that is ended by `end`.
    ///
    /// The datapath doesn't carry them for an uplink that was disabled, moved or removed. For other uplinks frames are sent twice, which
    /// BGP and BFD tolerate.
    func carry(while end: () -> Void) {
        let direction = Direction(daemon, uplink)
        end()
        var buffer = [UInt8](repeating: 0, count: Self.bufferSize)
        _ = direction?.carry(&buffer)
    }

    /// One direction between the two interfaces.
    private struct Direction {
        let from: Descriptor
        let to: Descriptor

        init?(_ from: String, _ to: String) {
            let indices = [from, to].map { (name: String) in cl_interface_index(name) }
            let ends = [cl_packet_socket(indices[0], 1 << 20), cl_packet_sender(indices[1], 1 << 20)]
            let descriptors = ends.filter { $0 >= 0 }.map { Descriptor($0) }
            guard indices.allSatisfy({ $0 > 0 }), descriptors.count == 2 else { return nil }
            (self.from, self.to) = (descriptors[0], descriptors[1])
            // Frames are addressed to the port's MAC, which isn't the interface's.
            _ = cl_interface_promiscuous(self.from.number, indices[0])
        }

        /// Carries the frames that have arrived. Returns whether there were any.
        func carry(_ buffer: inout [UInt8]) -> Bool {
            var hasCarried = false
            while case let count = recv(from.number, &buffer, buffer.count, 0), count > GracefulShutdownRelay.headSize {
                guard
                    GracefulShutdownRelay.isOfSessions(
                        buffer.span.bytes.extracting(GracefulShutdownRelay.headSize..<count))
                else { continue }
                hasCarried = send(to.number, buffer, count, 0) == count || hasCarried
            }
            return hasCarried
        }
    }

    /// Ports of BGP (RFC 4271) and single-hop BFD (RFC 5881).
    private static let (bgp, bfd): (UInt16, UInt16) = (179, 3784)

    /// Whether a frame belongs to a daemon's sessions with its neighbors.
    static func isOfSessions(_ frame: RawSpan) -> Bool {
        var layout = PacketLayout()
        let key = FlowKey(parsing: frame, layout: &layout)
        switch key.ipProtocol {
        case IPProtocol.tcp: return key.sourcePort == bgp || key.destinationPort == bgp
        case IPProtocol.udp: return key.destinationPort == bfd
        default: return false
        }
    }
}
