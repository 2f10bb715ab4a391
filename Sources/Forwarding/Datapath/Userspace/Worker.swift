// SPDX-License-Identifier: Apache-2.0
import CLinux
import Encryption
import Linux
import Synchronization
import Wire

/// A frame that a worker is processing.
struct FrameInHand {
    var start: UnsafeMutableRawPointer
    var count: Int
    /// Bytes before `start` that may be written.
    var headroom: Int
    var offload: Offload
    var layout: PacketLayout
    var key: FlowKey
    /// Layer 3 length, bytes, see ``layer3Length(_:frameLength:offload:)``.
    var length: Int
    /// Whether a send queue points to the bytes. Then they must be sent before they change.
    var isQueued = false

    var bytes: UnsafeMutableRawBufferPointer { UnsafeMutableRawBufferPointer(start: start, count: count) }
}

/// A worker's state of a port.
struct WorkerPort {
    var descriptor: Int32 = -1
    var encapsulation = Encapsulation.none
    /// Destination port of VXLAN.
    var udpPort: UInt16 = 0
    /// For a tunnel: its local address, host order, and the largest layer 3 packet that fits into a tunnel packet, bytes.
    var local: UInt32 = 0
    var mtu = 0
    /// Whether several segments may form one message.
    var joinsSegments = true
    /// For a collector: its address, the GRE key or ERSPAN session, and the number of copies sent.
    var remote: UInt32 = 0
    var id: UInt32 = 0
    var sequence: UInt32 = 0
    /// `queue` is for packet sockets, `tunnel` for tunnels and collectors.
    var queue: UnsafeMutablePointer<SendQueue>?
    var tunnel: UnsafeMutablePointer<TunnelQueue>?
    /// The ring of a packet socket; only the worker that reads the port has it.
    var ring: UnsafeMutablePointer<cl_ring>?
    var isDirty = false
    var receivedPackets: UInt64 = 0
    var receivedBytes: UInt64 = 0
    var sentPackets: UInt64 = 0
    var sentBytes: UInt64 = 0
    var sendErrors: UInt64 = 0
    var receiveDrops: UInt64 = 0
    /// Values of ``receivedPackets`` and ``receiveDrops`` when the ring was last checked.
    var packetsSeen: UInt64 = 0
    var dropsSeen: UInt64 = 0
    /// Whether this worker reads the port. All workers send through it.
    var isRead = false
}

/// One packet thread of the userspace engine. It reads its ports, looks up flows, runs their actions, and passes packets that match
/// no flow to its handler. Other threads change its state only by tasks in its mailbox.
final class Worker: DatapathThread, @unchecked Sendable {  // others use only `mailbox`, `wakeup`, `isStopping`
    let mailbox = Mutex<[@Sendable (Worker) -> Void]>([])
    let wakeup: Descriptor
    let isStopping = Atomic<Bool>(false)

    /// Whether the kernel accepts a priority for each datagram, which selects its queue.
    let takesPriority = UserspaceDatapath.takesPriority
    let epoll: Descriptor
    let table = FlowTable()
    let floods = FloodQueue()
    let tracker: UserspaceTracker
    let ports: UnsafeMutablePointer<WorkerPort>
    /// Indexed by meter number. All workers have the same ones.
    var meters: [MeterBucket?] = []
    /// The last random number, for actions that sample packets.
    var randomState = UInt64.random(in: .min ... .max)
    var isPaused = false
    var dirtyPorts: [UInt32] = []
    let receiver: Receiver
    var sealedRoutes: [InnerAddresses: SealedRoute] = [:]
    var handler: (any UpcallHandler)?
    private var current: UnsafeMutablePointer<FrameInHand>?
    private var nestedUpcalls = 0
    var nestedLookups = 0
    /// Counts successful commits.
    var commits: UInt64 = 0
    private(set) var now: UInt64 = 0
    var hits: UInt64 = 0
    var misses: UInt64 = 0
    var malformed: UInt64 = 0

    private static let wakeupData = UInt64.max
    /// A longer wait for packets counts as sleep.
    private static let sleepNanoseconds: UInt64 = 5000

    init(_ tracker: UserspaceTracker) throws(SystemError) {
        self.tracker = tracker
        epoll = Descriptor(try SystemError.check(cl_epoll_create(), "create an epoll descriptor"))
        wakeup = Descriptor(try SystemError.check(cl_eventfd(), "create an event descriptor"))
        ports = .allocate(capacity: UserspaceLimits.ports)
        ports.initialize(repeating: WorkerPort(), count: UserspaceLimits.ports)
        receiver = Receiver()
        try SystemError.check(cl_epoll_add(epoll.number, wakeup.number, Worker.wakeupData), "watch for wake-ups")
    }

    deinit {
        for index in 0..<UserspaceLimits.ports { freeMemory(of: ports[index]) }
        ports.deallocate()
    }

    // MARK: - Ports

    /// Adds a port that sends through the sockets `senders`.
    func addPort(
        _ number: PortNumber, _ port: WorkerPort, senders: [Int32], reads: Bool
    ) throws(SystemError) {
        var port = port
        if port.encapsulation == .none {
            port.queue = .allocate(capacity: 1)
            port.queue?.initialize(to: SendQueue(sender: senders[0]))
        } else {
            port.tunnel = .allocate(capacity: 1)
            port.tunnel?.initialize(
                to: TunnelQueue(port.encapsulation, port: port.udpPort, senders: senders, joins: port.joinsSegments))
        }
        port.isRead = reads
        ports[Int(number.value)] = port
        if reads {
            try SystemError.check(
                cl_epoll_add(epoll.number, port.descriptor, UInt64(number.value)), "watch port \(number)")
        }
    }

    func removePort(_ number: PortNumber) {
        let port = ports[Int(number.value)]
        if port.descriptor >= 0 { _ = cl_epoll_remove(epoll.number, port.descriptor) }
        freeMemory(of: port)
        dirtyPorts.removeAll { $0 == number.value }
        ports[Int(number.value)] = WorkerPort()
    }

    /// Reads how many packets the kernel dropped because the port's buffer was full.
    func countDrops(_ number: PortNumber) {
        let port = ports + Int(number.value)
        guard port.pointee.isRead else { return }
        let isPacket = port.pointee.encapsulation == .none
        let drops = UInt64(cl_socket_drops(port.pointee.descriptor, isPacket ? 1 : 0))
        port.pointee.receiveDrops = isPacket ? port.pointee.receiveDrops &+ drops : drops
    }

    /// Replaces rings that drop every frame. Before Linux 6.1.189, a frame that a virtio header can't describe, such as UDP to be
    /// segmented, spoils a slot for good. The kernel then waits for that slot.
    private func mendRings() {
        for number in 0..<UserspaceLimits.ports {
            let port = ports + number
            guard port.pointee.isRead, let ring = port.pointee.ring else { continue }
            countDrops(PortNumber(UInt32(number)))
            let isDeaf =
                port.pointee.receiveDrops != port.pointee.dropsSeen
                && port.pointee.receivedPackets == port.pointee.packetsSeen && receiver.isEmpty(ring)
            if isDeaf { _ = cl_ring_reopen(ring, port.pointee.descriptor) }
            port.pointee.dropsSeen = port.pointee.receiveDrops
            port.pointee.packetsSeen = port.pointee.receivedPackets
        }
    }

    private func freeMemory(of port: WorkerPort) {
        if let queue = port.queue {
            queue.pointee.free()
            queue.deallocate()
        }
        if let tunnel = port.tunnel {
            tunnel.pointee.free()
            tunnel.deinitialize(count: 1)
            tunnel.deallocate()
        }
        if let ring = port.ring {
            cl_ring_close(ring)
            ring.deallocate()
        }
    }

    // MARK: - The loop

    func run() {
        var data = [UInt64](repeating: 0, count: 64)
        var events = [UInt32](repeating: 0, count: 64)
        var active: [UInt32] = []
        var schedule = WakeSchedule()
        var nextSample: UInt64 = 0
        var nextLook: UInt64 = 0
        cl_raise_priority()
        cl_run_soon()
        var locality = Locality()
        var (wakes, packets) = (0, 0)
        now = cl_monotonic_ns()
        while !isStopping.load(ordering: .relaxed) {
            let isIdle = active.isEmpty && floods.isEmpty
            let idleSince = now
            let ready = cl_epoll_wait(
                epoll.number, &data, &events, 64,
                isIdle ? (locality.wantsQuiet ? 1 : schedule.milliseconds(now: cl_monotonic_ns())) : 0)
            if ready == 0, locality.wantsQuiet { locality.moveInQuiet() }
            var isWoken = false
            for index in 0..<max(0, Int(ready)) {
                if data[index] == Worker.wakeupData {
                    cl_eventfd_drain(wakeup.number)
                    isWoken = true
                } else if !active.contains(UInt32(data[index])) {
                    active.append(UInt32(data[index]))
                }
            }
            if isWoken { takeMail() }
            if isPaused { pause() }
            var round = 0
            var roundsEnd: UInt64 = 0
            while !active.isEmpty, round < UserspaceLimits.roundsBetweenPolls {
                round += 1
                now = cl_monotonic_ns()
                if round == 1 { roundsEnd = now + UserspaceLimits.roundsNanoseconds } else if now > roundsEnd { break }
                if isIdle, round == 1, now &- idleSince > Worker.sleepNanoseconds { wakes += 1 }
                active.removeAll { port in
                    let count = receive(port)
                    packets += count
                    return count < UserspaceLimits.burst
                }
            }
            if !floods.isEmpty { sendFloods() }
            if !active.isEmpty, locality.isHeld { locality.letGo() }
            now = cl_monotonic_ns()
            if now >= nextSample {
                nextSample = now + WakeSchedule.tick
                locality.tick(wakes: wakes, packets: packets, now: now)
                (wakes, packets) = (0, 0)
                table.reorder()
            }
            if now >= nextLook {
                nextLook = now + 1_000_000_000
                mendRings()
                table.emptyGraveyard()
            }
            if isWoken || schedule.isDue(now: now) {
                handler?.wake(self)
                schedule.called(now: now, wanted: handler?.nextWake)
                flush()
            }
        }
    }

    private func pause() {
        while isPaused, !isStopping.load(ordering: .relaxed) {
            waitReadable(wakeup.number, timeoutMilliseconds: 100)
            cl_eventfd_drain(wakeup.number)
            takeMail()
        }
        handler?.wake(self)
    }

    private func sendFloods() {
        var batch: [FloodQueue.Flood] = []
        var actions = 0
        while actions < UserspaceLimits.floodActionsPerPoll, let flood = floods.next() {
            run(flood.program, &flood.frame)
            actions += flood.program.count
            batch.append(flood)
        }
        withExtendedLifetime(batch) { flush() }
    }

    @inline(__always)
    private func runOrQueue(_ program: Program, _ frame: inout FrameInHand) {
        if program.count > UserspaceLimits.directActions { floods.add(program, frame) } else { run(program, &frame) }
    }

    private func takeMail() {
        let tasks = mailbox.withLock { tasks in
            let all = tasks
            tasks.removeAll()
            return all
        }
        for task in tasks { task(self) }
    }

    /// Reads a burst from a port and returns the number of frames. After less than a full burst there is nothing more to read.
    private func receive(_ number: UInt32) -> Int {
        let port = ports[Int(number)]
        guard port.descriptor >= 0 else { return 0 }
        let count = receiver.receive(port)
        guard count > 0 else { return 0 }
        let bytes = receiver.forEachFrame(of: count, port) { frame in
            frame.key.inPort = number
            process(&frame)
        }
        ports[Int(number)].receivedPackets &+= UInt64(count)
        ports[Int(number)].receivedBytes &+= UInt64(bytes)
        flush()
        receiver.release(port, count)
        return count
    }

    @inline(__always)
    func process(_ frame: inout FrameInHand) {
        if let flow = table.lookup(frame.key, hash: frame.key.fold) {
            hits &+= 1
            flow.pointee.packets &+= 1
            flow.pointee.bytes &+= UInt64(frame.count)
            flow.pointee.used = now
            flow.pointee.tcpFlags |= frame.key.tcpFlags
            let only = flow.pointee.program.onlyOutput
            if only >= 0 {
                output(UInt32(only), &frame, tunnel: nil, length: .max)
            } else {
                runOrQueue(flow.pointee.program, &frame)
            }
        } else {
            misses &+= 1
            upcall(&frame, cookie: 0)
        }
    }

    func upcall(_ frame: inout FrameInHand, cookie: UInt64) {
        guard nestedUpcalls < UserspaceLimits.nestedUpcalls, let handler else { return }
        nestedUpcalls += 1
        let outer = current
        withUnsafeMutablePointer(to: &frame) { pointer in
            current = pointer
            handler.upcall(
                UpcallPacket(
                    cookie: cookie, key: pointer.pointee.key, layout: pointer.pointee.layout,
                    bytes: pointer.pointee.bytes, offload: pointer.pointee.offload, length: pointer.pointee.length),
                self)
        }
        current = outer
        nestedUpcalls -= 1
    }

    func flush() {
        while let number = dirtyPorts.popLast() {
            ports[Int(number)].isDirty = false
            flush(number)
        }
    }

    func flush(_ number: UInt32) {
        let port = ports + Int(number)
        let (sent, bytes, failed) =
            port.pointee.queue?.pointee.flush() ?? port.pointee.tunnel?.pointee.flush() ?? (0, 0, 0)
        port.pointee.sentPackets &+= UInt64(sent)
        port.pointee.sentBytes &+= UInt64(bytes)
        port.pointee.sendErrors &+= UInt64(failed)
    }

    // MARK: - DatapathThread

    func install(_ flow: borrowing Flow) { table.install(flow) }
    func remove(_ id: FlowID) { table.remove(id) }

    func execute(_ actions: [Action], on packet: borrowing UpcallPacket) {
        guard let current else { return }
        execute(actions, &current.pointee)
    }

    func execute(_ actions: [Action], on packet: OwnedPacket) {
        let size = UserspaceLimits.headroom + packet.bytes.count
        let memory = UnsafeMutableRawPointer.allocate(byteCount: size + 16, alignment: 16)
        defer { memory.deallocate() }
        let start = memory + UserspaceLimits.headroom
        packet.bytes.withUnsafeBytes { bytes in
            if let base = bytes.baseAddress { start.copyMemory(from: base, byteCount: bytes.count) }
        }
        var layout = PacketLayout()
        let bytes = UnsafeRawBufferPointer(start: start, count: packet.bytes.count)
        var key = FlowKey(parsing: bytes.bytes, layout: &layout)
        for word in 0..<7 { key.words[word] = packet.key.words[word] }
        var frame = FrameInHand(
            start: start, count: bytes.count, headroom: UserspaceLimits.headroom, offload: packet.offload,
            layout: layout, key: key,
            length: layer3Length(layout, frameLength: bytes.count, offload: packet.offload))
        execute(actions, &frame)
        // Send now, because the bytes are freed on return.
        flush()
    }

    private func execute(_ actions: [Action], _ frame: inout FrameInHand) {
        if actions.isEmpty { return }
        let program = Program(actions)
        runOrQueue(program, &frame)
        program.free()
    }

    func statistics(of id: FlowID, removing: Bool) -> FlowStatistics? {
        defer { if removing { table.remove(id) } }
        return table.flow(id).map(Self.statistics)
    }

    private static func statistics(of flow: UnsafeMutablePointer<FlowEntry>) -> FlowStatistics {
        var statistics = FlowStatistics()
        statistics.packets = flow.pointee.packets
        statistics.bytes = flow.pointee.bytes
        statistics.usedNanoseconds = flow.pointee.used
        statistics.tcpFlags = flow.pointee.tcpFlags
        return statistics
    }
}
