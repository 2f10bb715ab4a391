// SPDX-License-Identifier: Apache-2.0
import CLinux
import Glibc
import Linux
import Netlink
import Synchronization
import Wire

/// Limits of the kernel engine.
enum KernelLimits {
    /// Upcalls read in one system call.
    static let batch = 64
    /// Upcalls read before any is served. Those beyond a port's share are dropped.
    static let window = 256
    /// Upcalls that one port may have in a window if other ports have some too.
    static let perPort = 64
    /// Time after a flood's last full window until the next full one counts as a mere burst again.
    static let floodNanoseconds: UInt64 = 1_000_000_000
    /// Windows served before the thread checks for wake-ups and the time.
    static let roundsBetweenPolls = 16
    /// Size of the largest upcall, bytes: 64 KiB of packet and its attributes.
    static let upcallSize = 68 << 10
    /// Receive buffer of an upcall socket, bytes.
    static let receiveBuffer: Int32 = 4 << 20
    /// Size of the buffer for requests that are sent together, bytes.
    static let sendBuffer = 96 << 10
}

/// One upcall thread of the kernel engine. It reads upcalls, lets its handler decide, and sends the resulting requests in as few
/// system calls as possible.
final class KernelWorker: DatapathThread, @unchecked Sendable {  // other threads use only atomics and `wakeup`
    let wakeup: Descriptor
    let isStopping = Atomic<Bool>(false)
    /// Times the upcall socket overflowed.
    let overflows = Atomic<UInt64>(0)
    /// Upcalls dropped because their port exceeded its share.
    let overShare = Atomic<UInt64>(0)
    /// Requests that the kernel refused.
    let refused = Atomic<UInt64>(0)
    /// Flows that the kernel rejected because an existing flow matches their packets.
    let overlapping = Atomic<UInt64>(0)
    /// Times that refusals were lost because the socket's buffer was full.
    let lostRefusals = Atomic<UInt64>(0)
    let lastRefusal = Mutex("")
    let upcalls = Atomic<UInt64>(0)

    let upcallSocket: NetlinkSocket
    /// See ``Action/priorityCookie``. BFD would otherwise wait behind a full socket, or be dropped by it.
    private let prioritySocket: NetlinkSocket
    private let requestSocket: NetlinkSocket
    private let control: KernelControl
    private let families: KernelControl.Families
    var handler: (any UpcallHandler)?

    private var schedule = WakeSchedule()
    private var floodEnd: UInt64 = 0
    private var requests: MessageBuffer
    private let memory: UnsafeMutableRawPointer
    private let messages: UnsafeMutablePointer<cl_message>
    private let pieces: UnsafeMutablePointer<iovec>

    init() throws {
        wakeup = Descriptor(try SystemError.check(cl_eventfd(), "create an event descriptor"))
        upcallSocket = try NetlinkSocket(protocol: 16)
        upcallSocket.setReceiveBuffer(KernelLimits.receiveBuffer)
        prioritySocket = try NetlinkSocket(protocol: 16)
        prioritySocket.setReceiveBuffer(KernelLimits.receiveBuffer)
        requestSocket = try NetlinkSocket(protocol: 16)
        requestSocket.setSendBuffer(Int32(KernelLimits.sendBuffer) * 4)
        control = try KernelControl()
        families = control.families
        requests = MessageBuffer(capacity: KernelLimits.sendBuffer)
        let size = KernelLimits.upcallSize
        // The last buffer is for the priority socket, which is also read in the middle of a window.
        let count = KernelLimits.window + 1
        memory = .allocate(byteCount: count * size, alignment: 64)
        messages = .allocate(capacity: count)
        pieces = .allocate(capacity: count)
        for index in 0..<count {
            (pieces + index).initialize(to: iovec(iov_base: memory + index * size, iov_len: size))
            (messages + index).initialize(
                to: cl_message(
                    name: nil, name_length: 0, iov: pieces + index, iov_count: 1, control: nil, control_length: 0,
                    flags: 0, padding: 0, length: 0))
        }
    }

    deinit {
        requests.free()
        memory.deallocate()
        messages.deallocate()
        pieces.deallocate()
    }

    func attach(to datapath: Int32) { control.attach(to: datapath) }

    // MARK: - The loop

    func run() {
        cl_raise_priority()
        while !isStopping.load(ordering: .relaxed) {
            var polls = [
                pollfd(fd: upcallSocket.descriptor, events: Int16(POLLIN), revents: 0),
                pollfd(fd: wakeup.number, events: Int16(POLLIN), revents: 0),
                pollfd(fd: prioritySocket.descriptor, events: Int16(POLLIN), revents: 0),
            ]
            poll(&polls, 3, schedule.milliseconds(now: cl_monotonic_ns()))
            let isWoken = polls[1].revents != 0
            if isWoken { cl_eventfd_drain(wakeup.number) }
            if polls[2].revents != 0 { servePriorityUpcalls() }
            // Upcalls that arrived meanwhile are served without polling.
            var rounds = 0
            while polls[0].revents != 0, rounds < KernelLimits.roundsBetweenPolls, serve() { rounds += 1 }
            wakeHandler(force: isWoken)
        }
    }

    private func wakeHandler(force: Bool = false) {
        let now = cl_monotonic_ns()
        guard force || schedule.isDue(now: now) else { return }
        servePriorityUpcalls()
        handler?.wake(self)
        schedule.called(now: now, wanted: handler?.nextWake)
        send()
        drainRefusals()
    }

    private func servePriorityUpcalls() {
        for _ in 0..<KernelLimits.window {
            guard cl_receive(prioritySocket.descriptor, messages + KernelLimits.window, 1) == 1 else { return }
            upcalls.add(1, ordering: .relaxed)
            if let upcall = parse(KernelLimits.window) { decide(upcall.key, upcall.cookie, upcall.packet) }
        }
    }

    /// Reads and serves up to a window of upcalls. Returns false if there were none.
    private func serve() -> Bool {
        var count = 0
        while count < KernelLimits.window {
            let wanted = min(KernelLimits.batch, KernelLimits.window - count)
            let got = Int(cl_receive(upcallSocket.descriptor, messages + count, UInt32(wanted)))
            if got == -Int(ENOBUFS) {
                overflows.add(1, ordering: .relaxed)
                continue
            }
            guard got > 0 else { break }
            count += got
            if got < wanted { break }
        }
        guard count > 0 else { return false }
        upcalls.add(UInt64(count), ordering: .relaxed)
        serve(count)
        send()
        return true
    }

    /// Returns whether there is a flood. It begins once the socket is half full: a shorter queue only delays packets, however
    /// long it lasts.
    private func noteFullWindow() -> Bool {
        let now = cl_monotonic_ns()
        guard now < floodEnd || isSocketHalfFull else { return false }
        floodEnd = now + KernelLimits.floodNanoseconds
        return true
    }

    /// `SO_MEMINFO`.
    private static let memoryInfoOption: Int32 = 55

    private var isSocketHalfFull: Bool {
        var memory: (used: UInt32, limit: UInt32) = (0, 0)
        var size = socklen_t(MemoryLayout.size(ofValue: memory))
        let result = getsockopt(upcallSocket.descriptor, SOL_SOCKET, Self.memoryInfoOption, &memory, &size)
        return result != 0 || memory.used > memory.limit / 2
    }

    /// Serves a window of upcalls in order of arrival. In a flood, no port gets more than its share if several have upcalls. The
    /// excess is dropped here, where it costs almost nothing.
    private func serve(_ count: Int) {
        var perPort: [UInt32: Int] = [:]
        var parsed: [(key: FlowKey, cookie: UInt64, packet: UnsafeMutableRawBufferPointer)] = []
        parsed.reserveCapacity(count)
        for index in 0..<count {
            guard let upcall = parse(index) else { continue }
            parsed.append(upcall)
            perPort[upcall.key.inPort, default: 0] += 1
        }
        let isShared = count == KernelLimits.window && noteFullWindow() && perPort.count > 1
        var served: [UInt32: Int] = [:]
        for upcall in parsed {
            // A window of floods may take longer than the BFD interval.
            wakeHandler()
            if isShared {
                let before = served[upcall.key.inPort, default: 0]
                served[upcall.key.inPort] = before + 1
                if before >= KernelLimits.perPort {
                    overShare.add(1, ordering: .relaxed)
                    continue
                }
            }
            decide(upcall.key, upcall.cookie, upcall.packet)
        }
    }

    private func parse(_ index: Int) -> (key: FlowKey, cookie: UInt64, packet: UnsafeMutableRawBufferPointer)? {
        let length = Int(messages[index].length)
        let start = memory + index * KernelLimits.upcallSize
        // Netlink header 16, generic header 4, ovs header 4.
        guard length >= 24 else { return nil }
        let type = start.loadUnaligned(fromByteOffset: 4, as: UInt16.self)
        guard type == families.packet else { return nil }
        var key: FlowKey?
        var packet: UnsafeMutableRawBufferPointer?
        var cookie: UInt64 = 0
        let attributes = UnsafeRawBufferPointer(start: start + 24, count: length - 24)
        NetlinkReader.forEachAttribute(attributes) { type, value in
            switch type {
            case 1: packet = UnsafeMutableRawBufferPointer(mutating: value)
            case 2: key = KeyCodec.decode(value)
            case 4: cookie = value.number() ?? 0
            default: break
            }
        }
        guard let key, let packet else { return nil }
        return (key, cookie, packet)
    }

    private func decide(_ kernelKey: FlowKey, _ cookie: UInt64, _ packet: UnsafeMutableRawBufferPointer) {
        // Parse the frame for the offsets of its layers only: the kernel's key already has the fields.
        var layout = PacketLayout()
        _ = FlowKey(parsing: UnsafeRawBufferPointer(packet).bytes, layout: &layout)
        handler?.upcall(
            UpcallPacket(
                cookie: cookie, key: kernelKey, layout: layout, bytes: packet, offload: Offload(),
                length: layer3Length(layout, frameLength: packet.count, offload: Offload())),
            self)
    }

    // MARK: - Requests

    /// Kinds of requests. The kind is the request's sequence number, so that a refusal tells which kind was refused.
    private enum Request: UInt32, CustomStringConvertible {
        case new = 1
        case set = 2
        case remove = 3
        case execute = 4

        var description: String {
            switch self {
            case .new: "install a flow"
            case .set: "change the actions of a flow"
            case .remove: "remove a flow"
            case .execute: "send a packet"
            }
        }
    }

    private func send() {
        guard requests.count > 0 else { return }
        let result = Glibc.send(requestSocket.descriptor, requests.base, requests.count, 0)
        if result < 0 { refused.add(1, ordering: .relaxed) }
        requests.reset()
    }

    /// Reads refusals. The kernel doesn't acknowledge requests, but reports those that it refuses.
    private func drainRefusals() {
        var more = true
        while more {
            more = false
            let isWhole = try? requestSocket.receive { reader in
                more = true
                guard reader.type == 2, let code = reader.payload.number(Int32.self), code != 0 else { return }
                let request = Request(rawValue: reader.sequence)
                if code == -ENOENT {
                    switch request {
                    // The flow was removed by another thread or an earlier change, or isn't installed yet.
                    case .set, .remove: return
                    // Another flow matches its packets by now (`ovs_flow_cmd_new`).
                    case .new:
                        overlapping.add(1, ordering: .relaxed)
                        return
                    case .execute, nil: break
                    }
                }
                refused.add(1, ordering: .relaxed)
                let what = request?.description ?? "carry out a request"
                lastRefusal.withLock { $0 = SystemError(code, what).description + reader.reason }
            }
            guard let isWhole else { return }
            if !isWhole {
                lostRefusals.add(1, ordering: .relaxed)
                more = true
            }
        }
    }

    private func room(for bytes: Int) {
        if requests.hasRoom(for: bytes) { return }
        send()
        drainRefusals()
    }

    private func begin(_ request: Request, _ family: UInt16, _ command: UInt8) {
        requests.begin(
            family: family, command: command, version: 1, flags: 1, datapath: control.index,
            sequence: request.rawValue)
    }

    private func finish(_ request: Request) {
        if requests.end() { return }
        refused.add(1, ordering: .relaxed)
        lastRefusal.withLock { $0 = "cannot \(request): the request is too large for netlink" }
    }

    func install(_ flow: borrowing Flow) {
        // For NEW, the kernel finds an existing flow by comparing the unmasked key of the request with the stored, masked key
        // (net/openvswitch/flow_table.c). They differ if the mask leaves the EtherType open, because the key then looks like that
        // of a frame with a length field. They also differ for a tunnel's addresses. The flow would then keep its old actions. SET
        // finds it by its identifier alone.
        if flow.mask.bits.etherType == 0 || flow.mask.bits.tunnelID != 0 { request(.set, flow) }
        request(.new, flow)
    }

    private func request(_ request: Request, _ flow: borrowing Flow) {
        room(for: 1024 + flow.actions.count * 256)
        begin(request, families.flow, (request == .set ? OVS.FlowCommand.set : .new).rawValue)
        requests.attribute(9, (flow.id.high, flow.id.low))
        // If the mask includes the tunnel's key, it must match even if it is 0.
        let isTunnel = flow.mask.bits.tunnelID != 0
        let key = requests.beginNest(1)
        KeyCodec.encode(flow.key, shape: flow.key, isMask: false, isTunnel: isTunnel, into: &requests)
        requests.endNest(key)
        let mask = requests.beginNest(7)
        KeyCodec.encode(flow.mask.bits, shape: flow.key, isMask: true, isTunnel: isTunnel, into: &requests)
        requests.endNest(mask)
        let actions = requests.beginNest(2)
        let hasPriority = flow.actions.count == 1 && flow.actions[0] == .userspace(cookie: Action.priorityCookie)
        ActionCodec.encode(
            flow.actions, upcallPort: (hasPriority ? prioritySocket : upcallSocket).portID, into: &requests)
        requests.endNest(actions)
        finish(request)
    }

    func remove(_ id: FlowID) {
        room(for: 64)
        begin(.remove, families.flow, OVS.FlowCommand.delete.rawValue)
        requests.attribute(9, (id.high, id.low))
        finish(.remove)
    }

    func execute(_ actions: [Action], on packet: borrowing UpcallPacket) {
        execute(actions, packet.key, UnsafeRawBufferPointer(packet.bytes))
    }

    func execute(_ actions: [Action], on packet: OwnedPacket) {
        packet.bytes.withUnsafeBytes { execute(actions, packet.key, $0) }
    }

    private func execute(_ actions: [Action], _ key: FlowKey, _ packet: UnsafeRawBufferPointer) {
        // Without actions there is nothing to send. A packet larger than a netlink attribute can't be sent.
        guard !actions.isEmpty, (14..<65_500).contains(packet.count) else { return }
        for piece in actions.pieces() {
            room(for: packet.count + 512 + piece.count * 256)
            begin(.execute, families.packet, 3)
            requests.attribute(1, bytes: packet)
            let nest = requests.beginNest(2)
            requests.attribute(OVS.Key.inPort, key.inPort)
            requests.endNest(nest)
            let list = requests.beginNest(3)
            ActionCodec.encode(piece, upcallPort: upcallSocket.portID, into: &requests)
            requests.endNest(list)
            finish(.execute)
        }
    }

    func synchronize() { send() }

    func statistics(of id: FlowID, removing: Bool) -> FlowStatistics? {
        send()
        var statistics: FlowStatistics?
        DroppedErrors.unlessGone("packets of a flow aren't counted") {
            statistics = try control.statistics(of: id, removing: removing)
        }
        if removing, statistics == nil { remove(id) }
        return statistics
    }

    func statistics(of ids: [FlowID], _ body: (FlowID, FlowStatistics) -> Void) {
        send()
        DroppedErrors.unlessGone("active flows may be treated as idle") { try control.statistics(of: ids, body) }
    }
}
