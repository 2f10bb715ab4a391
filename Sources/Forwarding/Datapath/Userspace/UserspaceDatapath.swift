// SPDX-License-Identifier: Apache-2.0
import CLinux
import Encryption
import Glibc
import HostStack
import Linux
import Netlink
import Synchronization
import Wire

/// The userspace engine: packet sockets on interfaces, a raw socket for GRE, UDP sockets for VXLAN. Each packet thread has its own
/// flows and runs its handler itself, so a miss costs no hand-over to another thread.
package final class UserspaceDatapath: Datapath {
    package var kind: DatapathKind { .userspace }

    package var sharesFlows: Bool { false }

    package let tracker: (any ConnectionTracker)?

    struct Port {
        var specification: PortSpecification
        var descriptors: [Descriptor]
        /// The port's interface, if it has one.
        var interface: HostInventory.PortInterface?
        var warning: String?
    }

    struct State {
        var ports: [PortNumber: Port] = [:]
        var threads: [NamedThread] = []
        var nextNumber: UInt32 = 1
        var audits = AuditSchedule()
        var meters: [MeterNumber: MeterBucket] = [:]
    }

    let workers: [Worker]
    let state = Mutex(State())
    let chains = ChainKeeper()
    let shaper = UnderlayShaper()
    private let closing: SerialThread

    let joinsSegments: Bool
    let standIn: StandIn?
    let holder = Mutex<SocketHolder?>(nil)

    /// Makes an engine with this many packet threads, at least one.
    ///
    /// - Parameters:
    ///   - joinsSegments: whether the kernel or the card cuts large packets that enter tunnels (`UDP_SEGMENT`).
    ///   - standIn: forwards after ``stop()``.
    package init(threads: Int, joinsSegments: Bool = true, standIn: StandIn? = nil) throws {
        precondition(threads > 0, "a datapath needs a packet thread")
        (self.joinsSegments, self.standIn) = (joinsSegments, standIn)
        let connections = UserspaceTracker()
        tracker = connections
        workers = try (0..<threads).map { _ in try Worker(connections) }
        closing = try SerialThread("sel-close")
    }

    /// Always empty: the flows of an earlier run end with it, or with its ``StandIn``.
    package func inheritedFlows() throws -> [InheritedFlow] { [] }

    package func start(_ makeHandler: (Int) -> any UpcallHandler) throws {
        for (index, worker) in workers.enumerated() { worker.handler = makeHandler(index) }
        try startThreads()
    }

    private func startThreads() throws {
        try state.withLock { state in
            precondition(state.threads.isEmpty, "started twice")
            for (index, worker) in workers.enumerated() {
                worker.isStopping.store(false, ordering: .relaxed)
                state.threads.append(try NamedThread("sel-packets-\(index)") { worker.run() })
            }
        }
    }

    private func endThreads() {
        for worker in workers { worker.isStopping.store(true, ordering: .relaxed) }
        wake()
        for thread in state.withLock({ exchange(&$0.threads, with: []) }) { thread.join() }
    }

    /// Ends the threads, and leaves ports and flows to a ``StandIn``. The interfaces stay closed to the host, for the next node.
    package func stop() {
        endThreads()
        for worker in workers { worker.handler = nil }
        let ports = state.withLock { Array($0.ports.values) }
        guard let standIn, ports.contains(where: { $0.interface != nil }) else { return }
        let kept = ports.flatMap(\.descriptors) + workers.flatMap { [$0.epoll, $0.wakeup] }
        standIn.start(keeping: kept.map(\.number), forward: startThreads) {
            endThreads()
            for port in ports where port.interface == nil { for socket in port.descriptors { close(socket.number) } }
            return HandedKey.encode(allKeys)
        }
    }

    deinit { closing.finish() }

    /// Ends the threads and returns the interfaces to the host. Flows and ports end with the process.
    package func destroy() throws {
        endThreads()
        giveBack(state.withLock { Array($0.ports.values) })
    }

    package func wake() {
        for worker in workers { cl_eventfd_signal(worker.wakeup.number) }
    }

    package func setPaused(_ isPaused: Bool) {
        for worker in workers { perform(on: worker) { $0.isPaused = isPaused } }
    }

    package func addPort(_ specification: PortSpecification) throws -> PortNumber {
        if case .esp = specification, let known = number(of: specification) { return known }
        return try register(try open(specification, LinkStack.current))
    }

    func number(of specification: PortSpecification) -> PortNumber? {
        state.withLock { $0.ports.first { $0.value.specification == specification }?.key }
    }

    /// Opens all sockets at once. Each has to wait for a grace period of the kernel's RCU, and together they wait for the same one.
    package func addPorts(_ specifications: [PortSpecification]) -> [Result<PortNumber, any Error>] {
        if specifications.isEmpty { return [] }
        let opened = Opened()
        let links = LinkStack.current
        concurrently(specifications.count) { index in
            let result = Result { try self.open(specifications[index], links) }
            opened.results.withLock { $0[index] = result }
        }
        let results = opened.results.withLock { $0 }
        return specifications.indices.map { index in
            Result {
                guard let result = results[index] else { throw SystemError(4, "add \(specifications[index])") }
                return try self.register(try result.get())
            }
        }
    }

    private final class Opened: Sendable {
        let results = Mutex<[Int: Result<OpenPort, any Error>]>([:])
    }

    private func register(_ port: OpenPort) throws -> PortNumber {
        let number: PortNumber
        do throws(SystemError) {
            number = try state.withLock { state throws(SystemError) -> PortNumber in
                guard state.ports.count < UserspaceLimits.ports - 2 else {
                    throw SystemError(28, "add \(port.specification): all \(UserspaceLimits.ports) ports are taken")
                }
                while state.ports[PortNumber(state.nextNumber)] != nil {
                    state.nextNumber = state.nextNumber % UInt32(UserspaceLimits.ports - 1) + 1
                }
                let number = PortNumber(state.nextNumber)
                state.nextNumber = state.nextNumber % UInt32(UserspaceLimits.ports - 1) + 1
                state.ports[number] = Port(
                    specification: port.specification, descriptors: port.descriptors, interface: port.interface,
                    warning: port.warning)
                return number
            }
        } catch {
            if let ring = port.record.value.ring {
                cl_ring_close(ring)
                ring.deallocate()
            }
            giveBack(port.specification)
            throw error
        }
        let reader = port.record.value.encapsulation == .esp ? 0 : Int(number.value) % workers.count
        let senders = port.senders
        // Only the worker that reads the port gets the ring, and frees it.
        let read = port.record
        var without = port.record.value
        without.ring = nil
        let written = UncheckedBox(without)
        for (index, worker) in workers.enumerated() {
            let result = perform(on: worker) { worker in
                do throws(SystemError) {
                    let isReader = index == reader && !read.value.encapsulation.isCollector
                    try worker.addPort(
                        number, index == reader ? read.value : written.value, senders: senders, reads: isReader)
                    return nil as SystemError?
                } catch { return error }
            }
            if let result {
                // Otherwise an incomplete port would remain, with an interface that is closed to the host.
                try? removePort(number)
                throw result
            }
        }
        if let added = state.withLock({ $0.ports[number] }) { updateHolder(added, isHeld: true) }
        return number
    }

    package func removePort(_ port: PortNumber) throws {
        guard let removed = state.withLock({ $0.ports.removeValue(forKey: port) }) else { return }
        for worker in workers {
            perform(on: worker) { $0.removePort(port) }
        }
        updateHolder(removed, isHeld: false)
        giveBack(removed.specification)
        // Closing a packet socket takes a grace period of the kernel's RCU, so another thread does it. A tunnel's socket is closed
        // at once, because its address may be needed again.
        if case .interface = removed.specification { closing.add { _ = removed } }
    }

    package func isGuarded(_ port: PortNumber) -> Bool { state.withLock { $0.ports[port]?.interface?.passing != nil } }

    package func setTunnelSources(_ sources: Set<IPv4Address>) {
        let check = SourceCheck(sources)
        for worker in workers { perform(on: worker) { $0.receiver.sources = check } }
    }

    /// Always empty: this engine reads tunnel packets from sockets.
    package var tunnelInterfaces: [String] { [] }

    private func giveBack(_ ports: [Port]) { for port in ports { giveBack(port.specification) } }

    private func giveBack(_ specification: PortSpecification) {
        // If the interface was removed, its chain is gone too.
        if case .interface(let name) = specification { try? IngressGuard().open([name]) }
    }

    /// Ports with the sums of all workers' counters.
    package func ports() throws -> [PortStatus] {
        let links = LinkStack.current
        let list = state.withLock { state in
            state.ports.map { number, port in
                var status = PortStatus(number: number, specification: port.specification)
                status.warning =
                    port.warning ?? port.interface.flatMap { links.warning(of: $0.name, engine: .userspace) }
                return status
            }
        }
        .sorted { $0.number < $1.number }
        var result = list
        for worker in workers {
            let numbers = list.map(\.number)
            let counts = perform(on: worker) { worker in
                numbers.map { number in
                    worker.countDrops(number)
                    let port = worker.ports[Int(number.value)]
                    return [
                        port.receivedPackets, port.receivedBytes, port.sentPackets, port.sentBytes, port.sendErrors,
                        port.receiveDrops,
                    ]
                }
            }
            for (index, count) in counts.enumerated() {
                result[index].receivedPackets += count[0]
                result[index].receivedBytes += count[1]
                result[index].sentPackets += count[2]
                result[index].sentBytes += count[3]
                result[index].sendErrors += count[4]
                result[index].receiveDrops += count[5]
            }
        }
        return result
    }

    /// Whether the kernel accepts a priority for each packet, which selects its queue (Linux 6.14).
    static let takesPriority = cl_takes_priority()

    /// Makes queues on the interfaces that tunnels send through.
    package func setQueues(_ queues: UnderlayQueues?) throws {
        guard queues == nil || UserspaceDatapath.takesPriority else {
            throw SystemError(95, "guarantee rates with the userspace datapath before Linux 6.14")
        }
        try shaper.set(queues)
    }

    /// Adds or changes a meter. All workers share its bucket.
    package func setMeter(_ meter: MeterNumber, _ specification: MeterSpecification) throws {
        guard meter.value < MeterNumber.most else { throw SystemError(28, "set meter \(meter.value)") }
        let made: MeterBucket? = state.withLock { state in
            if let known = state.meters[meter] {
                known.set(specification)
                return nil
            }
            let bucket = MeterBucket(specification)
            state.meters[meter] = bucket
            return bucket
        }
        if let made { give(meter, made) }
    }

    package func removeMeter(_ meter: MeterNumber) throws {
        if state.withLock({ $0.meters.removeValue(forKey: meter) }) != nil { give(meter, nil) }
    }

    private func give(_ meter: MeterNumber, _ bucket: MeterBucket?) {
        let place = Int(meter.value)
        for worker in workers {
            perform(on: worker) { worker in
                while worker.meters.count <= place { worker.meters.append(nil) }
                worker.meters[place] = bucket
            }
        }
    }

    /// Sums of all workers' counters.
    package func statistics() throws -> DatapathStatistics {
        var sum = DatapathStatistics()
        for worker in workers {
            let one = perform(on: worker) { worker in
                var one = DatapathStatistics()
                one.hits = worker.hits
                one.droppedFloods = worker.floods.dropped
                one.misses = worker.misses
                one.malformed = worker.malformed
                one.strangers = worker.receiver.strangers
                one.unauthentic = worker.receiver.opener.refused
                one.replayed = worker.receiver.opener.replayed
                one.flows = UInt64(worker.table.count)
                one.masks = UInt64(worker.table.subtableCount)
                return one
            }
            sum.hits += one.hits
            sum.droppedFloods += one.droppedFloods
            sum.misses += one.misses
            sum.malformed += one.malformed
            sum.strangers += one.strangers
            sum.unauthentic += one.unauthentic
            sum.replayed += one.replayed
            sum.flows += one.flows
            sum.masks = max(sum.masks, one.masks)
        }
        return sum
    }

    /// Runs `body` on a worker's thread and waits for its result. If the threads aren't running, runs it here.
    @discardableResult
    func perform<Result: Sendable>(
        on worker: Worker, _ body: @escaping @Sendable (Worker) -> Result
    ) -> Result {
        let isRunning = state.withLock { !$0.threads.isEmpty }
        guard isRunning else { return body(worker) }
        let reply = BlockingPromise<Result>()
        worker.mailbox.withLock { $0.append { reply.put(body($0)) } }
        cl_eventfd_signal(worker.wakeup.number)
        return reply.take()
    }
}

/// Carries a value of plain records to a worker thread.
struct UncheckedBox<Value>: @unchecked Sendable {  // handed over once, never touched after
    let value: Value
    init(_ value: Value) { self.value = value }
}
