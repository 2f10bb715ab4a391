// SPDX-License-Identifier: Apache-2.0
import CLinux
import Glibc
import HostStack
import Linux
import Netlink
import Synchronization
import Wire

/// The kernel engine: the openvswitch module over generic netlink.
///
/// It takes over what an earlier run left: the datapath, its ports, and its flows until they are re-evaluated. So a node can be
/// killed and restarted without interrupting traffic. Tunnels are interfaces of the kernel that get a tunnel header with each
/// packet.
package final class KernelDatapath: Datapath, @unchecked Sendable {  // `control` is used under `state`'s lock only

    package var kind: DatapathKind { .kernel }
    /// One flow table for all threads.
    package var sharesFlows: Bool { true }
    /// Whether upcalls are distributed by CPU; otherwise by port.
    package let dispatchesByCPU: Bool
    package let tracker: (any ConnectionTracker)?
    fileprivate let missingModules: [KernelModule]

    let name: String
    let control: KernelControl
    let chains = ChainKeeper()
    let monitor: DatapathMonitor?
    let shaper = UnderlayShaper()
    let encryption = KernelKeys()
    private let workers: [KernelWorker]
    struct Port {
        var specification: PortSpecification
        var interface: HostInventory.PortInterface
    }
    struct State {
        var ports: [UInt32: Port] = [:]
        var threads: [NamedThread] = []
        /// Port IDs of the netlink sockets that removed the datapath.
        var removers: Set<UInt32> = []
        /// Set from when the datapath was found removed until that is reported.
        var loss: Loss?
        /// Interfaces that another program detached, until that is reported.
        var taken: [String] = []
        var audits = AuditSchedule()
        /// Interfaces with chains that a userspace engine left. Each chain guards its interface until openvswitch has it.
        var inheritedChains: Set<String> = []
    }
    struct Loss {
        /// Why the datapath couldn't be made again; `nil` if it was.
        var failure: String?
    }
    let state = Mutex(State())

    /// Name of a node's datapath and its internal interface.
    package static let standardName = "selvage"

    /// Whether the kernel has openvswitch in this network namespace.
    package static var isAvailable: Bool { (try? KernelControl()) != nil }

    /// Makes the datapath, or takes over the existing one of that name.
    ///
    /// - Parameter name: also the name of its internal interface, at most 15 bytes.
    /// - Throws: ``SystemError``, `ENOENT` if the kernel has no openvswitch.
    package init(name: String) throws {
        self.name = name
        control = try KernelControl()
        monitor = try? DatapathMonitor()
        tracker = DroppedErrors.attempt("all tracked connections take the slow path") { try KernelTracker() }
        missingModules = tracker == nil ? KernelModule.forTracking.filter { $0.isMissing() } : []
        // A CPU's upcalls go to one socket, so that packets of a flow keep their order.
        workers = try (0..<min(KernelDatapath.cpus, 8)).map { _ in try KernelWorker() }
        dispatchesByCPU = try KernelDatapath.open(name, control, workers)
        let inherited = Set((chains.chains() ?? [:]).keys)
        state.withLock { $0.inheritedChains = inherited }
    }

    private static let cpus = max(1, Int(sysconf(Int32(_SC_NPROCESSORS_CONF))))

    private static func open(_ name: String, _ control: KernelControl, _ workers: [KernelWorker]) throws -> Bool {
        let byCPU = try control.open(name, sockets: workers.map(\.upcallSocket.portID), cpus: cpus)
        for worker in workers { worker.attach(to: control.index) }
        return byCPU
    }

    /// Makes the datapath again, without ports, meters and flows.
    func reopen() throws { _ = try KernelDatapath.open(name, control, workers) }

    package func start(_ makeHandler: (Int) -> any UpcallHandler) throws {
        for (index, worker) in workers.enumerated() { worker.handler = makeHandler(index) }
        try state.withLock { state in
            for (index, worker) in workers.enumerated() {
                state.threads.append(try NamedThread("sel-upcalls-\(index)") { worker.run() })
            }
        }
    }

    package func wake() {
        for worker in workers { cl_eventfd_signal(worker.wakeup.number) }
    }

    /// Ends the threads. The kernel keeps forwarding by the installed flows.
    package func stop() {
        for worker in workers { worker.isStopping.store(true, ordering: .relaxed) }
        wake()
        let threads = state.withLock { state in
            let threads = state.threads
            state.threads = []
            return threads
        }
        for thread in threads { thread.join() }
    }

    /// Removes the datapath and the tunnel interfaces.
    package func destroy() throws {
        stop()
        try state.withLock { _ in
            try KernelDatapath.removeTunnels()
            try control.remove(name)
            try encryption.end()
        }
    }

    /// Removes the datapath and tunnel interfaces that an earlier run with this engine left. They would keep forwarding beside the
    /// userspace engine, and take packets from its tunnels.
    ///
    /// - Returns: whether anything was removed.
    package static func removeRemains(of name: String) throws -> Bool {
        var hasRemains = try removeTunnels()
        // Without this interface there is no datapath. Asking openvswitch would load its module.
        if interfaceExists(name), let control = try? KernelControl() {
            do {
                try control.remove(name)
                hasRemains = true
                KernelTracker.removePolicies()
            } catch let error as SystemError where error.code == ENODEV {
                // The interface belongs to no datapath.
            }
        }
        try KernelKeys().end()
        return hasRemains
    }

    /// Call this before removing the datapath. A tunnel interface that is no port passes its frames to the host's stack.
    @discardableResult
    private static func removeTunnels() throws -> Bool {
        let route = try RouteNetlink()
        let own = try route.links().map(\.name).filter(isOwn)
        for interface in own {
            do {
                try route.remove(interface)
            } catch let error as SystemError where error.code == ENODEV {
                // The enclave's interface goes with its namespace, which the kernel removes in the background.
            }
        }
        return !own.isEmpty
    }

    // MARK: - Ports

    private static let greInterface = "sel-gre"
    private static let vxlanInterface = "sel-vxlan"
    private static let collectorPrefix = "sel-m-"
    /// Whether this engine makes interfaces of this name.
    static func isOwn(_ name: String) -> Bool {
        [greInterface, vxlanInterface, TunnelEnclave.interface].contains(name) || name.hasPrefix(collectorPrefix)
    }
    /// Name of a collector's interface. It is the same in every run, so that a later run finds the interface.
    private static func interface(of collector: Collector) -> String {
        let kind: UInt64 =
            switch collector.encapsulation {
            case .gre(let key): UInt64(key)
            case .erspan(let session): 1 << 32 | UInt64(session)
            }
        let hash = mix(UInt64(collector.local.bits) << 32 | UInt64(collector.remote.bits), kind ^ 0x3144_0ac0_0000_002b)
        return collectorPrefix + String(hash & 0xffff_ffff | 1 << 32, radix: 16).dropFirst()
    }
    /// MTU of tunnel interfaces, bytes. It is no limit: flows handle packets that are too large for the underlay before they get here.
    private static let tunnelMTU = 65_000

    package func addPort(_ specification: PortSpecification) throws -> PortNumber {
        try addPorts([specification])[0].get()
    }

    /// Adds the ports, then removes their inherited chains, which drop frames before openvswitch sees them.
    package func addPorts(_ specifications: [PortSpecification]) -> [Result<PortNumber, any Error>] {
        let results = specifications.map { specification in Result { try attach(specification) } }
        state.withLock { state in
            if state.inheritedChains.isEmpty { return }
            var repairs = HostInventory.Repairs()
            repairs.chains.unwanted = state.ports.values.map(\.interface.name).filter(state.inheritedChains.contains)
            state.inheritedChains.subtract(repairs.chains.unwanted)
            // The next repair removes chains that this leaves.
            _ = chains.apply(repairs.chains, authors: [])
        }
        return results
    }

    /// Always true: openvswitch takes all frames of its ports.
    package func isGuarded(_ port: PortNumber) -> Bool { true }

    /// Does nothing: all tunnel packets arrive by ``tunnelInterfaces``.
    package func setTunnelSources(_ sources: Set<IPv4Address>) {}

    package var tunnelInterfaces: [String] { [Self.greInterface, Self.vxlanInterface].filter(interfaceExists) }

    /// Adds an interface of this namespace, or makes a tunnel interface and adds that.
    private func attach(_ specification: PortSpecification) throws -> PortNumber {
        try state.withLock { state in
            let interface: String
            switch specification {
            case .interface(let name): interface = name
            case .gre:
                interface = KernelDatapath.greInterface
                if !interfaceExists(interface) { try RouteNetlink().addGRE(interface) }
            case .collector(let collector):
                interface = KernelDatapath.interface(of: collector)
                if !interfaceExists(interface) {
                    let (key, isERSPAN): (UInt32, Bool) =
                        switch collector.encapsulation {
                        case .gre(let key): (key, false)
                        case .erspan(let session): (UInt32(session), true)
                        }
                    try RouteNetlink().addGRE(
                        interface, from: collector.local, to: collector.remote, key: key, isERSPAN: isERSPAN)
                }
            case .esp(let port):
                interface = TunnelEnclave.interface
                try encryption.start(port: port)
            case .vxlan(_, let port):
                interface = KernelDatapath.vxlanInterface
                try Self.ensureVXLANInterface(port: port)
            }
            let route = try RouteNetlink()
            if case .interface = specification {
            } else {
                try route.setMTU(interface, KernelDatapath.tunnelMTU)
                // If another program removes the datapath, the host's stack gets the interface's frames. These settings drop them.
                setSysctl("net/ipv6/conf/\(interface)/disable_ipv6", "1")
                setSysctl("net/ipv4/conf/\(interface)/rp_filter", "1")
            }
            let sockets = dispatchesByCPU ? [workers[0].upcallSocket.portID] : workers.map(\.upcallSocket.portID)
            let number = try control.addPort(interface, upcall: sockets)
            // Not earlier: until now the host's stack would get the interface's frames.
            do { try route.setUp(interface) } catch {
                DroppedErrors.unlessGone("a port stays in the datapath") { try control.removePort(number) }
                throw error
            }
            let index = try route.index(of: interface)
            state.ports[number] = Port(
                specification: specification,
                interface: HostInventory.PortInterface(interface, index: index, isOwn: KernelDatapath.isOwn(interface)))
            return PortNumber(number)
        }
    }

    /// The alias tells a later run about an unusual port.
    private static func ensureVXLANInterface(port: UInt16) throws {
        let (route, alias) = (try RouteNetlink(), port == VXLAN.port ? "" : "UDP port \(port)")
        if interfaceExists(vxlanInterface), let existing = try route.link(named: vxlanInterface) {
            if (existing.alias.hasPrefix("UDP port ") ? existing.alias : "") == alias { return }
            try route.remove(vxlanInterface)
        }
        try route.addVXLAN(vxlanInterface, port: port)
        if !alias.isEmpty { try route.setAlias(vxlanInterface, alias) }
    }

    /// Removes a port, and its tunnel interface if it has one, even one of an earlier run.
    package func removePort(_ port: PortNumber) throws {
        try state.withLock { state in
            let interface =
                state.ports.removeValue(forKey: port.value)?.interface.name
                ?? (try? control.ports())?.first { $0.number == port.value }?.name
            // The interface goes first, for the same reason as in `removeTunnels`.
            if let interface, KernelDatapath.isOwn(interface) {
                DroppedErrors.unlessGone("a tunnel interface is left behind") { try RouteNetlink().remove(interface) }
            }
            try control.removePort(port.value)
            if interface == TunnelEnclave.interface { try encryption.end() }
        }
    }

    /// Ports in the kernel's datapath, except its own internal one.
    package func ports() throws -> [PortStatus] {
        let links = LinkStack.current
        return try state.withLock { state in
            try control.ports().filter { $0.number != 0 }.map { port in
                var status = PortStatus(
                    number: PortNumber(port.number),
                    specification: state.ports[port.number]?.specification ?? .interface(port.name))
                status.warning = links.warning(of: port.name, engine: .kernel)
                status.receivedPackets = port.statistics[0]
                status.sentPackets = port.statistics[1]
                status.receivedBytes = port.statistics[2]
                status.sentBytes = port.statistics[3]
                status.receiveDrops = port.statistics[4] &+ port.statistics[6]
                status.sendErrors = port.statistics[5] &+ port.statistics[7]
                return status
            }
            .sorted { $0.number < $1.number }
        }
    }

    /// The kernel's counters. Lost upcalls include those over a port's share.
    package func statistics() throws -> DatapathStatistics {
        var statistics = try state.withLock { _ in try control.statistics() }
        encryption.count(into: &statistics)
        for worker in workers {
            statistics.lost += worker.overShare.load(ordering: .relaxed)
            statistics.overflows += worker.overflows.load(ordering: .relaxed)
            statistics.refused += worker.refused.load(ordering: .relaxed)
            statistics.overlapping += worker.overlapping.load(ordering: .relaxed)
            statistics.lostRefusals += worker.lostRefusals.load(ordering: .relaxed)
            let refusal = worker.lastRefusal.withLock { $0 }
            if !refusal.isEmpty { statistics.lastRefusal = refusal }
        }
        return statistics
    }

    package var activity: UInt64? {
        guard let additions = (tracker as? KernelTracker)?.additions,
            let statistics = state.withLock({ _ in try? control.statistics() })
        else { return nil }
        return statistics.hits &+ statistics.misses &+ additions
    }

    /// Makes queues on the interfaces that tunnels send through.
    package func setQueues(_ queues: UnderlayQueues?) throws { try shaper.set(queues) }

    package func setMeter(_ meter: MeterNumber, _ specification: MeterSpecification) throws {
        try state.withLock { _ in
            try control.setMeter(
                meter.value, kilobits: specification.kilobits, burst: (specification.burst + 124) / 125)
        }
    }

    package func removeMeter(_ meter: MeterNumber) throws {
        try state.withLock { _ in try control.removeMeter(meter.value) }
    }

    package func inheritedFlows() throws -> [InheritedFlow] { try state.withLock { _ in try control.inheritedFlows() } }
}

extension Datapath {
    /// The kernel modules whose absence is the reason why ``tracker`` is `nil`.
    package var missingTrackerModules: [KernelModule] { (self as? KernelDatapath)?.missingModules ?? [] }
}
