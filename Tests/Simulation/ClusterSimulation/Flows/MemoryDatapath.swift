// SPDX-License-Identifier: Apache-2.0
import Datapath
import Wire

/// A datapath in memory: it looks packets up under match and mask, acts on real bytes, and hands up what no flow holds.
final class MemoryDatapath: DatapathThread {
    private struct Entry {
        var flow: Flow
        var statistics = FlowStatistics()
        /// The words of mask and key, ports first: the search for a flow dominates a run.
        let words: [(index: Int, mask: UInt64, key: UInt64)]

        init(_ flow: Flow, _ statistics: FlowStatistics = FlowStatistics()) {
            (self.flow, self.statistics) = (flow, statistics)
            words = (0..<FlowKey.wordCount).reversed().map { ($0, flow.mask.bits.words[$0], flow.key.words[$0]) }
                .filter { $0.1 != 0 || $0.2 != 0 }
        }
    }
    /// In the order in which they came, so that a life is the same each time it is lived.
    private var entries: [Entry] = []
    /// The tunnel port's number.
    static let tunnelPort: UInt32 = 1000
    var handler: (any UpcallHandler)?
    var now: UInt64 = 0
    private(set) var upcalls = 0
    private(set) var tracker = UserspaceTracker(seed: 1)
    /// What leaves by an exterior port, and by the tunnel.
    var onOutput: (_ port: UInt32, _ frame: [UInt8]) -> Void = { _, _ in }
    var onTunnel: (TunnelHeader, _ frame: [UInt8]) -> Void = { _, _ in }
    var onCapture: (_ frame: [UInt8]) -> Void = { _ in }

    // MARK: - DatapathThread

    func install(_ flow: borrowing Flow) {
        let id = flow.id
        if let at = entries.firstIndex(where: { $0.flow.id == id }) {
            entries[at] = Entry(copy flow, entries[at].statistics)
        } else {
            entries.append(Entry(copy flow))
        }
    }

    func remove(_ id: FlowID) { entries.removeAll { $0.flow.id == id } }
    func execute(_ actions: [Action], on packet: borrowing UpcallPacket) { run(actions, packet.owned()) }
    func execute(_ actions: [Action], on packet: OwnedPacket) { run(actions, packet) }
    func statistics(of id: FlowID, removing: Bool) -> FlowStatistics? {
        defer { if removing { remove(id) } }
        return entries.first { $0.flow.id == id }?.statistics
    }

    // MARK: - Packets

    /// What an earlier run of the node left.
    var inherited: [InheritedFlow] {
        entries.map { InheritedFlow(id: $0.flow.id, key: $0.flow.key, statistics: $0.statistics) }
    }
    var count: Int { entries.count }
    func removeAll() {
        entries.removeAll()
        tracker = UserspaceTracker(seed: 1)
    }

    /// A frame comes in by a port.
    func process(_ frame: [UInt8], port: UInt32, tunnel: TunnelHeader? = nil) {
        var layout = PacketLayout()
        var key = frame.withUnsafeBytes { FlowKey(parsing: $0.bytes, layout: &layout) }
        key.inPort = port
        if let tunnel {
            key.tunnelID = UInt64(tunnel.id)
            key.tunnelSourceWords = (tunnel.source.high, tunnel.source.low)
            key.tunnelDestinationWords = (tunnel.destination.high, tunnel.destination.low)
        }
        process(frame, key, layout)
    }

    private func process(_ frame: [UInt8], _ key: FlowKey, _ layout: PacketLayout) {
        var frame = frame
        let words = (0..<FlowKey.wordCount).map { key.words[$0] }
        let found = entries.indices.first { entries[$0].words.allSatisfy { words[$0.index] & $0.mask == $0.key } }
        if let at = found {
            entries[at].statistics.packets += 1
            entries[at].statistics.bytes += UInt64(frame.count)
            entries[at].statistics.usedNanoseconds = now
            entries[at].statistics.tcpFlags |= key.tcpFlags & 0xff
            return run(entries[at].flow.actions, OwnedPacket(key: key, bytes: frame))
        }
        // A node that does not run answers no upcall.
        guard let handler else { return }
        upcalls += 1
        frame.withUnsafeMutableBytes { bytes in
            let length = layer3Length(layout, frameLength: bytes.count, offload: Offload())
            handler.upcall(
                UpcallPacket(
                    cookie: 0, key: key, layout: layout, bytes: bytes, offload: Offload(), length: length), self)
        }
    }

    private func run(_ actions: [Action], _ packet: OwnedPacket) {
        var frame = packet.bytes
        var tunnel: TunnelHeader?
        for action in actions {
            var layout = PacketLayout()
            var key = frame.withUnsafeBytes { FlowKey(parsing: $0.bytes, layout: &layout) }
            switch action {
            case .output(let port):
                if port.value != MemoryDatapath.tunnelPort {
                    onOutput(port.value, frame)
                } else if let tunnel {
                    onTunnel(tunnel, frame)
                }
            case .setTunnel(let header): tunnel = header
            case .sampled: break
            case .metered(_, let nested): run(nested, OwnedPacket(key: packet.key, bytes: frame))
            case .checkLength(_, _, let fits): run(fits, OwnedPacket(key: packet.key, bytes: frame))
            case .setEthernet(let source, let sourceMask, let destination, let destinationMask):
                var (value, mask) = (FlowKey(), FlowKey())
                (value.etherSource, value.etherDestination) = (source, destination)
                mask.etherSource = MACAddress(bits: sourceMask)
                mask.etherDestination = MACAddress(bits: destinationMask)
                rewrite(&frame, layout) { $0.setEthernet(value, mask) }
            case .setIPv4(let value, let mask): rewrite(&frame, layout) { $0.setIPv4(value.key, mask.key) }
            case .setPorts(let ipProtocol, let source, let sourceMask, let destination, let destinationMask):
                var (value, mask) = (FlowKey(), FlowKey())
                (value.sourcePort, value.destinationPort) = (source, destination)
                (mask.sourcePort, mask.destinationPort) = (sourceMask, destinationMask)
                (value.ipProtocol, mask.ipProtocol) = (ipProtocol, 0xff)
                rewrite(&frame, layout) { $0.setPorts(value, mask, ipProtocol: ipProtocol) }
            case .setIPv6(let value, let mask): rewrite(&frame, layout) { $0.setIPv6(value.key, mask.key) }
            case .track(.attempt(let zone)):
                key.inPort = packet.key.inPort
                key.recirculationID = TrackingPass(.commit, zone: zone).id
                process(frame, key, layout)
                run([.track(.lookUp(TrackingPass(.verify, zone: zone)))], OwnedPacket(key: packet.key, bytes: frame))
            case .track(let step):
                key.inPort = packet.key.inPort
                guard let tuple = tracker.apply(step, to: &key, now: now) else { return }
                rewrite(&frame, layout) { $0.setTuple(tuple) }
                (key.ipSource, key.sourcePort) = (tuple.source, tuple.sourcePort)
                (key.ipDestination, key.destinationPort) = (tuple.destination, tuple.destinationPort)
                if case .lookUp = step { process(frame, key, layout) }
            case .userspace: onCapture(frame)
            case .pushVLAN, .popVLAN, .truncate:
                preconditionFailure("no drawing here needs \(action)")
            }
        }
    }

    private func rewrite(_ frame: inout [UInt8], _ layout: PacketLayout, _ body: (FrameRewriter) -> Void) {
        frame.withUnsafeMutableBytes { body(FrameRewriter($0, layout: layout, partialChecksum: false)) }
    }
}
