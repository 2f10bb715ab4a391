// SPDX-License-Identifier: Apache-2.0
import Linux
import Netlink
import Wire

/// Forwards packets between ports and tunnels, by flow tables. Two engines implement it: the kernel's openvswitch module, and
/// packet sockets in userspace. One conformance suite tests both (`Tests/Unit/DatapathTests`).
///
/// **Flows.** A flow is a masked key and a list of actions under a ``FlowID``. If several flows match a packet, the datapath may
/// use any of them. So whoever installs flows must ensure that overlapping ones agree.
///
/// **Threads.** A datapath runs packet threads. A packet that matches no flow goes to the ``UpcallHandler`` of the thread that read
/// it. Packets of one flow reach one thread, in order. A handler acts through the ``DatapathThread`` that it is given, during its
/// calls only. The methods of this protocol may block: call them from any other thread.
public protocol Datapath: AnyObject, Sendable {
    var kind: DatapathKind { get }

    /// Whether a flow that one packet thread installs matches packets of all threads: true for the kernel.
    var sharesFlows: Bool { get }

    /// The table of ``Action/track(_:_:_:)``; `nil` if the kernel can't track.
    var tracker: (any ConnectionTracker)? { get }

    /// Adds a port and starts to read from it.
    ///
    /// - Throws: ``SystemError``, for example if the interface doesn't exist.
    func addPort(_ specification: PortSpecification) throws -> PortNumber

    /// Adds several ports, possibly in little more time than one. Results are in the order of the specifications.
    func addPorts(_ specifications: [PortSpecification]) -> [Result<PortNumber, any Error>]

    /// Removes a port. Packets sent to it later are dropped. The host's stack gets the frames of its interface again, unless
    /// ``HostBoundary`` has closed it.
    func removePort(_ port: PortNumber) throws

    /// Whether the datapath keeps the frames of a port's interface from the host's own stack.
    func isGuarded(_ port: PortNumber) -> Bool

    /// Drops tunnel packets of all other outer sources, before the flow table. Until the first call, all are accepted. This
    /// doesn't cover ``tunnelInterfaces``.
    func setTunnelSources(_ sources: Set<IPv4Address>)

    /// Interfaces of the kernel that receive this datapath's tunnel packets. ``HostBoundary`` checks the sources there.
    var tunnelInterfaces: [String] { get }

    /// All ports, ordered by number.
    func ports() throws -> [PortStatus]

    /// Adds a meter, or changes its limits.
    ///
    /// - Throws: ``SystemError``, for example if there is no room for another meter.
    func setMeter(_ meter: MeterNumber, _ specification: MeterSpecification) throws

    /// Removes a meter, if it exists.
    func removeMeter(_ meter: MeterNumber) throws

    /// Guarantees rates to packets that leave through tunnels, by their ``TunnelHeader/priority``. `nil` removes all guarantees.
    ///
    /// - Throws: ``SystemError`` if the rates can't be guaranteed.
    func setQueues(_ queues: UnderlayQueues?) throws

    /// Repairs what other programs changed of the datapath's resources on this host. Must not run while ports are added or removed.
    ///
    /// - Parameter linksChanged: whether links may have changed since the last call. If not, the check is cheap.
    func repair(linksChanged: Bool) -> HostDamage

    /// Descriptors that become readable when something may need repair. ``repair(linksChanged:)`` reads them.
    var repairTriggers: [Int32] { get }

    /// Counters of the whole datapath.
    func statistics() throws -> DatapathStatistics

    /// A number that grows by one with each packet that the datapath looks up, and with each entry that is added to ``tracker``.
    /// `nil` if it is unknown, or if reading the table is cheap anyway.
    var activity: UInt64? { get }

    /// Flows that an earlier run left in the datapath. Flows of this run may be among them; callers know those by their ids.
    func inheritedFlows() throws -> [InheritedFlow]

    /// Starts the packet threads. Calls `makeHandler` once for each, with its number, on the caller's thread.
    func start(_ makeHandler: (Int) -> any UpcallHandler) throws

    /// Has every packet thread call its handler's ``UpcallHandler/wake(_:)`` soon.
    func wake()

    /// Leaves arriving packets in their sockets for a moment, instead of dropping them for lack of a topology.
    func setPaused(_ isPaused: Bool)

    /// Ends the packet threads. Flows and ports go on, in the kernel or in a ``StandIn``; ``destroy()`` removes them.
    func stop()

    /// Removes the datapath with all flows and ports.
    func destroy() throws
}

extension Datapath {
    public var activity: UInt64? { nil }

    /// Not needed where flows outlive the node.
    public func setPaused(_ isPaused: Bool) {}

    /// Adds the ports one after the other.
    public func addPorts(_ specifications: [PortSpecification]) -> [Result<PortNumber, any Error>] {
        specifications.map { specification in Result { try addPort(specification) } }
    }
}

/// The two engines.
public enum DatapathKind: String, Sendable, CaseIterable {
    /// The kernel's openvswitch module.
    case kernel
    case userspace
}

/// A packet thread's access to its datapath. Don't keep it, and don't use it outside the handler's calls. Requests are carried out
/// in order, at the latest when the handler's call returns or reads flows.
public protocol DatapathThread: AnyObject {
    /// Installs a flow, or replaces the actions of the flow with that id.
    func install(_ flow: borrowing Flow)
    /// Removes a flow, if it exists.
    func remove(_ id: FlowID)
    /// The counters of one flow; `nil` if it doesn't exist. Unlike ``remove(_:)``, this waits for the datapath.
    func statistics(of id: FlowID, removing: Bool) -> FlowStatistics?
    /// Applies actions to the packet of the current upcall.
    func execute(_ actions: [Action], on packet: borrowing UpcallPacket)
    /// Applies actions to a packet that was kept or created.
    func execute(_ actions: [Action], on packet: OwnedPacket)
    /// Calls `body` with the counters of each of these flows that exists. Pass at most 64.
    func statistics(of ids: [FlowID], _ body: (FlowID, FlowStatistics) -> Void)
    /// Waits until the actions of all earlier calls have run.
    func synchronize()
}

extension DatapathThread {
    /// For datapaths that run actions at once.
    public func synchronize() {}

    /// Reads the flows one by one.
    public func statistics(of ids: [FlowID], _ body: (FlowID, FlowStatistics) -> Void) {
        for id in ids { if let statistics = statistics(of: id, removing: false) { body(id, statistics) } }
    }
}

/// Decides what happens to packets that match no flow. A handler belongs to one packet thread and is called only there.
public protocol UpcallHandler: AnyObject {
    /// Handles a packet that matched no flow, or that an action passed up.
    func upcall(_ packet: borrowing UpcallPacket, _ thread: any DatapathThread)
    /// Called after ``Datapath/wake()``, and at least every ``UpcallHandlerTiming/tickMilliseconds``.
    func wake(_ thread: any DatapathThread)
    /// An earlier time for the next call of ``wake(_:)``, monotonic nanoseconds. Read after each of these calls.
    var nextWake: UInt64? { get }
}

extension UpcallHandler {
    /// By default, no earlier call is requested.
    public var nextWake: UInt64? { nil }
}

/// Timing of calls to handlers.
public enum UpcallHandlerTiming {
    /// The longest time between two calls of ``UpcallHandler/wake(_:)``.
    public static let tickMilliseconds: Int32 = 100
}

/// Identifies a flow by 128 bits, derived from what the flow matches.
public struct FlowID: Hashable, Sendable {
    public let high: UInt64
    public let low: UInt64

    public init(high: UInt64, low: UInt64) {
        self.high = high
        self.low = low
    }

    /// Hashes a masked key and its mask. The result is the same in every run, so that a restarted node recognizes its flows.
    public init(maskedKey: FlowKey, mask: FlowMask) {
        high = maskedKey.fold
        low = mix(mask.bits.fold, high ^ 0x9e37_79b9_7f4a_7c15)
    }

    /// Both halves mixed into 64 bits, for tables that use them as the hash.
    @inlinable public var folded: UInt64 { mix(high ^ 0x9e37_79b9_7f4a_7c15, low ^ 0xe703_7ed1_a0b4_28db) }

    /// The first half is a hash already.
    public func hash(into hasher: inout Hasher) { hasher.combine(high) }
}

/// A flow to install.
public struct Flow: Sendable {
    public var id: FlowID
    /// The masked key.
    public var key: FlowKey
    /// The bits that must match.
    public var mask: FlowMask
    /// Applied to matching packets; an empty list drops them.
    public var actions: [Action]

    /// A flow that matches all packets that agree with `key` in the bits of `mask`.
    public init(key: FlowKey, mask: FlowMask, actions: [Action]) {
        // A kernel flow can't match both tagged and untagged frames, or frames of two tag protocols. So these fields always count.
        var mask = mask
        mask.include(.hasVLAN)
        if key.hasVLAN {
            mask.include(.vlanTPID)
            mask.bits.words[9] |= UInt64(0x1000) << 16
            if key.innerVLANTCI & 0x1000 != 0 { mask.include(.innerVLANTPID) }
        }
        self.key = mask.apply(key)
        self.mask = mask
        self.actions = actions
        self.id = FlowID(maskedKey: self.key, mask: mask)
    }
}

/// Counters of a flow.
public struct FlowStatistics: Sendable, Equatable {
    public var packets: UInt64 = 0
    /// Counted from the Ethernet header on.
    public var bytes: UInt64 = 0
    /// Time of the last packet, monotonic nanoseconds; 0: none yet.
    public var usedNanoseconds: UInt64 = 0
    /// TCP flags seen in any packet. FIN is bit 0.
    public var tcpFlags: UInt16 = 0

    public init() {}
}

/// A flow that an earlier run left in the datapath.
public struct InheritedFlow: Sendable {
    /// `nil` if it was installed without one.
    public var id: FlowID?
    /// The masked key.
    public var key: FlowKey
    public var statistics: FlowStatistics

    public init(id: FlowID?, key: FlowKey, statistics: FlowStatistics) {
        self.id = id
        self.key = key
        self.statistics = statistics
    }
}

/// A port to add.
public enum PortSpecification: Sendable, Hashable {
    /// An interface of this network namespace.
    case interface(String)
    /// GRE tunnels with keys, from and to `local`.
    case gre(local: IPv4Address)
    /// VXLAN tunnels on a UDP port, from and to `local`.
    case vxlan(local: IPv4Address, port: UInt16)
    /// Encrypted tunnels on a UDP port, at all addresses. Packets for a tunnel without a key are dropped. Adding it again
    /// gives the same port.
    case esp(port: UInt16)
    /// An external host that receives copies of frames. Nothing is received from it.
    case collector(Collector)
}

/// An external host that receives copies of frames, and their encapsulation.
public struct Collector: Sendable, Hashable {
    /// Header around each copy.
    public enum Encapsulation: Sendable, Hashable {
        /// GRE with a key.
        case gre(key: UInt32)
        /// ERSPAN type II with a session of 10 bits.
        case erspan(session: UInt16)
    }
    public var encapsulation: Encapsulation
    /// Source address, on this host.
    public var local: IPv4Address
    /// Destination address, of the external host.
    public var remote: IPv4Address

    public init(_ encapsulation: Encapsulation, local: IPv4Address, remote: IPv4Address) {
        self.encapsulation = encapsulation
        self.local = local
        self.remote = remote
    }
}

/// State and counters of a port.
public struct PortStatus: Sendable {
    public var number: PortNumber
    public var specification: PortSpecification
    public var receivedPackets: UInt64 = 0
    public var receivedBytes: UInt64 = 0
    public var sentPackets: UInt64 = 0
    public var sentBytes: UInt64 = 0
    /// Packets that could not be sent.
    public var sendErrors: UInt64 = 0
    /// Received packets that were dropped, mostly because they weren't read in time.
    public var receiveDrops: UInt64 = 0
    /// A problem with the port, for the operator.
    public var warning: String?

    public init(number: PortNumber, specification: PortSpecification) {
        self.number = number
        self.specification = specification
    }
}

/// Counters of a datapath.
public struct DatapathStatistics: Sendable, Equatable {
    /// Packets that matched a flow.
    public var hits: UInt64 = 0
    /// Packets that matched no flow.
    public var misses: UInt64 = 0
    /// Upcalls lost because a queue was full or their port exceeded its share.
    public var lost: UInt64 = 0
    /// Times that the queue of upcalls overflowed. ``lost`` includes the upcalls lost by that if the engine counts them.
    public var overflows: UInt64 = 0
    /// Large floods dropped because too many were waiting.
    public var droppedFloods: UInt64 = 0
    /// Packets dropped because their checksum or segmentation record was invalid.
    public var malformed: UInt64 = 0
    /// Tunnel packets dropped by ``Datapath/setTunnelSources(_:)``.
    public var strangers: UInt64 = 0
    /// Encrypted packets that weren't authentic, and those with a sequence number that was seen before.
    public var unauthentic: UInt64 = 0
    public var replayed: UInt64 = 0
    public var flows: UInt64 = 0
    /// Distinct masks.
    public var masks: UInt64 = 0
    /// Requests that the kernel refused. Each is a bug of this program.
    public var refused: UInt64 = 0
    /// Flows that were rejected because an existing flow matches their packets. This does no harm, because overlapping flows agree.
    public var overlapping: UInt64 = 0
    /// Times that refusals were lost because the socket's buffer was full.
    public var lostRefusals: UInt64 = 0
    /// The last refusal; empty if there was none.
    public var lastRefusal = ""

    public init() {}
}

/// Checksum and segmentation work that the sender left to be done, in terms of `struct virtio_net_hdr`.
public struct Offload: Sendable, Equatable {
    /// Bit 0: the checksum is partial.
    public var flags: UInt8 = 0
    /// 0 none, 1 TCP over IPv4, 4 TCP over IPv6, 5 UDP; bit 7 ECN.
    public var segmentation: UInt8 = 0
    /// Length of each segment's headers, bytes.
    public var headerLength: UInt16 = 0
    /// Payload of each segment, bytes.
    public var segmentSize: UInt16 = 0
    /// Offset of the first byte that the checksum covers.
    public var checksumStart: UInt16 = 0
    /// Offset of the checksum field from ``checksumStart``.
    public var checksumOffset: UInt16 = 0

    /// Nothing left to do.
    public init() {}

    /// Whether the checksum field holds the pseudo header's sum only.
    @inlinable public var hasPartialChecksum: Bool { flags & 1 != 0 }
}

/// A packet in an upcall; its bytes are valid only during the call.
public struct UpcallPacket: ~Copyable {
    /// Reason of the upcall: 0 for a miss, else the cookie of ``Action/userspace(cookie:)``.
    public let cookie: UInt64
    /// Tunnel and ingress port included.
    public let key: FlowKey
    /// Offsets of the packet's layers.
    public let layout: PacketLayout
    public let bytes: UnsafeMutableRawBufferPointer
    /// Work that the sender left to be done.
    public let offload: Offload
    /// Layer 3 length, bytes; of the largest segment if the packet is still to be segmented.
    public let length: Int

    public init(
        cookie: UInt64, key: FlowKey, layout: PacketLayout, bytes: UnsafeMutableRawBufferPointer, offload: Offload,
        length: Int
    ) {
        self.cookie = cookie
        self.key = key
        self.layout = layout
        self.bytes = bytes
        self.offload = offload
        self.length = length
    }

    /// A copy that stays valid after the call.
    public func owned() -> OwnedPacket {
        OwnedPacket(key: key, bytes: [UInt8](UnsafeRawBufferPointer(bytes)), offload: offload)
    }
}

/// A packet that owns its bytes.
public struct OwnedPacket: Sendable {
    /// Only ingress port, tunnel and the result of a lookup are used, which aren't in the frame. The other fields are parsed again.
    public var key: FlowKey
    public var bytes: [UInt8]
    /// Work that the sender left to be done.
    public var offload: Offload

    public init(key: FlowKey = FlowKey(), bytes: [UInt8], offload: Offload = Offload()) {
        self.key = key
        self.bytes = bytes
        self.offload = offload
    }

    /// Completes a partial checksum.
    package mutating func completeChecksum() {
        var offload = offload
        _ = bytes.withUnsafeMutableBytes { offload.completeChecksum(of: $0) }
        self.offload = offload
    }
}

/// Layer 3 length of a parsed frame, bytes; of its largest segment if it is still to be segmented.
public func layer3Length(_ layout: PacketLayout, frameLength: Int, offload: Offload) -> Int {
    guard offload.segmentation & 0x7f != 0, offload.segmentSize > 0 else {
        return layout.networkLength > 0
            ? layout.networkLength : max(0, frameLength - Int(layout.network))
    }
    return Int(offload.headerLength) - Int(layout.network) + Int(offload.segmentSize)
}
