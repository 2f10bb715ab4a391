// SPDX-License-Identifier: Apache-2.0
import Datapath
import Fabric
import Simulation
import Synchronization
import Topology
import Wire

/// Path of a flow's packets, as far as flow records show it.
package struct RecordedPath: Sendable, Hashable {
    /// The mirror that records them.
    package var mirror: DevicePath
    /// The ingress port; `nil` for packets that devices generate.
    package var ingress: PortPath?
    /// The egress port; `nil` if there is none, or several.
    package var egress: PortPath?
    /// Number of outputs.
    package var copies: UInt32
    package var drop: DropReason?
    /// One packet in this many is recorded.
    package var sample: UInt32 = 1
}

/// Record of the packets of one conversation on one path.
package struct RecordedFlow: Sendable {
    package var path: RecordedPath
    /// Header of the first sampled packet.
    package var key: FlowKey
    /// Number of sampled packets.
    package var packets: UInt64 = 0
    /// Their layer 3 bytes. Frames other than IP count from the Ethernet header on.
    package var bytes: UInt64 = 0
    /// Times of the first and the last packet, milliseconds since 1970.
    package var first: UInt64
    package var last: UInt64
    /// TCP flags of all packets combined. FIN is bit 0.
    package var tcpFlags: UInt16 = 0
    /// The reason why the record is exported now.
    package var end = End.idle

    /// Reason for exporting a record (`flowEndReason` of RFC 7012).
    package enum End: UInt8, Sendable {
        /// No packet came for a while.
        case idle = 1
        /// The flow goes on. Its records are exported at intervals.
        case active = 2
        /// The mirror was removed, disabled or retargeted.
        case forced = 4
        /// The table of records was full.
        case lackOfRoom = 5
    }
}

/// Aggregates the packets that datapaths sample into flow records.
///
/// Mirrors with an IPFIX target sample packets at random, where they arrive. The datapath passes them up with a cookie for their path.
/// Cookies are the same on every run, because flows may outlive one.
package final class FlowRecorder: Sendable {
    private struct Name: Hashable {
        var cookie: UInt64
        var words: (UInt64, UInt64, UInt64, UInt64, UInt64, UInt64)
        static func == (a: Name, b: Name) -> Bool { a.cookie == b.cookie && a.words == b.words }
        func hash(into hasher: inout Hasher) {
            hasher.combine(cookie)
            hasher.combine(words.0 ^ words.2)
            hasher.combine(words.1 ^ words.3)
            hasher.combine(words.4)
            hasher.combine(words.5)
        }
    }
    private struct State {
        var paths: [UInt64: (path: RecordedPath, used: UInt64)] = [:]
        var records: [Name: RecordedFlow] = [:]
        /// Full tables of records that wait for export.
        var full: [[Name: RecordedFlow]] = []
        var lost: UInt64 = 0
        var cleaned: UInt64 = 0
    }
    private let state = Mutex(State())

    /// Maximum number of records. If there is one more, all of them are exported at once.
    static let mostRecords = 65_536
    private static let mostPaths = 65_536
    /// Maximum number of full tables that wait for export. The records of further ones are lost.
    private static let mostFull = 4
    /// Minimum time between two searches for forgotten paths, milliseconds.
    private static let cleaning: UInt64 = 5000
    /// Time without packets after which a path may be forgotten, if there is no room for others, milliseconds.
    private static let pathLifetime: UInt64 = 600_000

    package init() {}

    /// The cookie for sampled packets on a path, the same on every run. `nil` if there is no room.
    func cookie(of path: RecordedPath, now: UInt64) -> UInt64? {
        let cookie = stableHash(path.name) << 8 | ActionCookies.sampled
        return state.withLock { state in
            if state.paths[cookie] == nil, state.paths.count >= FlowRecorder.mostPaths {
                if now &- state.cleaned > FlowRecorder.cleaning {
                    state.cleaned = now
                    state.paths = state.paths.filter { $0.value.used + FlowRecorder.pathLifetime > now }
                }
                if state.paths.count >= FlowRecorder.mostPaths {
                    // Leave out the egress port: there are few such paths.
                    var shorter = path
                    shorter.egress = nil
                    let other = stableHash(shorter.name) << 8 | ActionCookies.sampled
                    guard state.paths[other] != nil || state.paths.count < 2 * FlowRecorder.mostPaths else {
                        return nil
                    }
                    state.paths[other] = (shorter, now)
                    return other
                }
            }
            state.paths[cookie] = (path, now)
            return cookie
        }
    }

    /// Adds a sampled packet to its record.
    func note(_ packet: borrowing UpcallPacket, now: UInt64) {
        let (packets, bytes) = FlowRecorder.size(packet)
        // The frame shows the rewrites so far.
        var layout = PacketLayout()
        let key = FlowKey(parsing: UnsafeRawBufferPointer(packet.bytes).bytes, layout: &layout)
        note(key, packets: packets, bytes: bytes, cookie: packet.cookie, now: now)
    }

    /// - Parameter key: the fields of the frame alone.
    func note(_ key: FlowKey, packets: UInt64, bytes: UInt64, cookie: UInt64, now: UInt64) {
        let isIP = key.etherType == EtherType.ipv4 || key.etherType == EtherType.ipv6
        let kind = UInt64(key.etherType) << 48 | UInt64(key.ipProtocol) << 40 | UInt64(key.ipTOS) << 32
        let name = Name(
            cookie: cookie,
            words: isIP
                ? (
                    key.ipSource.high, key.ipSource.low, key.ipDestination.high, key.ipDestination.low,
                    kind | UInt64(key.vlanTCI & 0x1fff), UInt64(key.sourcePort) << 16 | UInt64(key.destinationPort)
                )
                : (key.etherSource.bits, key.etherDestination.bits, 0, 0, kind | UInt64(key.vlanTCI & 0x1fff), 0))
        state.withLock { state in
            guard let path = state.paths[cookie]?.path else {
                state.lost &+= 1
                return
            }
            state.paths[cookie]?.used = now
            if state.records[name] == nil, state.records.count >= FlowRecorder.mostRecords {
                if state.full.count < FlowRecorder.mostFull {
                    state.full.append(state.records)
                } else {
                    state.lost &+= UInt64(state.records.count)
                }
                state.records = [:]
            }
            state.records[name, default: RecordedFlow(path: path, key: key, first: now, last: now)].add(
                packets, bytes, key.tcpFlags, now)
        }
    }

    /// Takes the records that are due for export.
    ///
    /// - Parameter times: returns the time-outs of a mirror; `nil` if it no longer records.
    package func take(now: UInt64, times: (DevicePath) -> Mirror.RecordTimes?) -> [RecordedFlow] {
        let full = state.withLock { state in
            defer { state.full = [] }
            return state.full
        }
        var due = full.flatMap(\.values).map { record in
            var record = record
            record.end = .lackOfRoom
            return record
        }
        var known: [DevicePath: Mirror.RecordTimes?] = [:]
        state.withLock { state in
            var ended: [Name] = []
            for (name, record) in state.records {
                let mirror = record.path.mirror
                let limits = known[mirror] ?? times(mirror)
                known[mirror] = .some(limits)
                guard let end = FlowRecorder.end(record, limits, now) else { continue }
                due.append(record)
                due[due.count - 1].end = end
                ended.append(name)
            }
            for name in ended { state.records[name] = nil }
        }
        return due
    }

    /// The reason why a record is due. The clock may be set back, so this compares sums, not differences.
    private static func end(_ record: RecordedFlow, _ limits: Mirror.RecordTimes?, _ now: UInt64) -> RecordedFlow.End? {
        guard let limits else { return .forced }
        if record.last + UInt64(limits.idle) * 1000 <= now { return .idle }
        return record.first + UInt64(limits.active) * 1000 <= now ? .active : nil
    }

    /// Number of packets on unknown paths, and of records that were dropped for lack of room.
    package var lost: UInt64 { state.withLock { $0.lost } }

    /// Packets and bytes that a frame stands for. A frame that is still to be segmented is several packets.
    private static func size(_ packet: borrowing UpcallPacket) -> (packets: UInt64, bytes: UInt64) {
        let network = Int(packet.layout.network)
        let whole = packet.layout.networkLength > 0 ? packet.layout.networkLength : packet.bytes.count
        let offload = packet.offload
        guard offload.segmentation & 0x7f != 0, offload.segmentSize > 0, packet.bytes.count > Int(offload.headerLength)
        else {
            return (1, UInt64(whole))
        }
        let payload = packet.bytes.count - Int(offload.headerLength)
        let segments = (payload + Int(offload.segmentSize) - 1) / Int(offload.segmentSize)
        let header = max(0, Int(offload.headerLength) - network)
        return (UInt64(segments), UInt64(payload + segments * header))
    }
}

extension RecordedFlow {
    fileprivate mutating func add(_ packets: UInt64, _ bytes: UInt64, _ flags: UInt16, _ now: UInt64) {
        self.packets &+= packets
        self.bytes &+= bytes
        tcpFlags |= flags
        last = max(last, now)
    }
}

extension RecordedPath {
    /// All fields as text, from which the cookie is made.
    fileprivate var name: String {
        [
            "\(mirror)", ingress?.description ?? "", egress?.description ?? "", "\(copies)", drop?.rawValue ?? "",
            "\(sample)",
        ].joined(separator: " ")
    }

    /// - Parameter copy: the verdict's copy for the mirror.
    init(_ verdict: borrowing Verdict, _ copy: MirrorCopy, _ fabric: Fabric) {
        var out: PortIndex?
        if verdict.outputs.count == 1 {
            switch verdict.outputs[0].destination {
            case .local(let port): out = port
            case .remote(_, let key): out = fabric.boundPort(ofKey: key)
            }
        }
        self.init(
            mirror: copy.mirror, ingress: copy.ingress.map(fabric.path), egress: out.map(fabric.path),
            copies: UInt32(clamping: verdict.outputs.count), drop: verdict.outputs.isEmpty ? verdict.drop : nil,
            sample: copy.sample)
    }
}
