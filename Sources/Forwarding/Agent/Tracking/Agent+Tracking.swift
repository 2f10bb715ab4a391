// SPDX-License-Identifier: Apache-2.0
import CLinux
import Datapath
import Fabric
import FlowState
import FlowTables
import Linux
import Netlink
import Simulation
import Synchronization
import Topology
import Wire

/// The agent's state for connection tracking in the datapath.
struct TrackingControl {
    var plan = TrackingPlan()
    /// The ports that this host last announced to the others as having no conntrack zone, and when. If the datapath has no
    /// conntrack table, `owners` has the host's own tag instead, which stands for all its ports.
    var announced: (owners: Set<Tag>, at: UInt64) = ([], 0)
    var collecting: NamedThread?

    var scope: TrackingScope { plan.scope }
}

/// Wakes and stops the collector's thread.
final class CollectorSignal: Sendable {
    private let event: Descriptor
    let isStopping = Atomic(false)

    init() throws { event = Descriptor(try SystemError.check(cl_eventfd(), "create an event descriptor")) }

    func wake() { cl_eventfd_signal(event.number) }

    func wait(until time: UInt64) {
        let milliseconds = (time - min(time, monotonicNanoseconds()) + 999_999) / 1_000_000
        if waitReadable(event.number, timeoutMilliseconds: Int32(milliseconds)) { cl_eventfd_drain(event.number) }
    }
}

extension Agent {
    /// Writes the records of the open connections in the datapath now, without waiting for a sweep.
    @available(*, noasync)
    package func collectConnections() { collector.collectAll(now: monotonicNanoseconds()) }

    /// The number of ports whose connections the datapath tracks.
    package var trackedPorts: Int { control.withLock { $0.tracking.scope.zones.count } }

    package var barrierCounters: BarrierCounters { collector.counters }

    func startCollecting(_ control: inout Control) throws {
        state.onEntryQuery { [collector] in collector.answer($0, now: monotonicNanoseconds()) }
        state.onRecordRequests { [collectorSignal] in collectorSignal.wake() }
        control.tracking.collecting = try NamedThread("sel-collect") { [self] in
            var nextEviction: UInt64 = 0
            var closedSince: UInt64?
            while !collectorSignal.isStopping.load(ordering: .acquiring) {
                let now = monotonicNanoseconds()
                if closedSince == nil, state.isRestoringAnyPort { closedSince = now }
                let next = collector.step(now: now)
                if !state.isRestoringAnyPort, let since = closedSince.take() {
                    collector.counted.withLock { $0.closedNanoseconds += monotonicNanoseconds() - since }
                }
                if now >= nextEviction {
                    makeRoomForRows(now: now)
                    nextEviction = now + max(ConnectionCollector.stepInterval, 2 * (monotonicNanoseconds() - now))
                }
                self.control.withLockIfAvailable { announceMissingZones(&$0) }
                collectorSignal.wait(until: next)
            }
        }
    }

    /// Stops the collector's thread, and writes all records a last time. Call this while records still reach the journal.
    package func stopCollecting() {
        guard let thread = control.withLock({ $0.tracking.collecting.take() }) else { return }
        collectorSignal.isStopping.store(true, ordering: .releasing)
        collectorSignal.wake()
        thread.join()
        let losesCounters = datapath.tracker?.retire() == true
        for thread in control.withLock({ $0.threads }) { thread.post(.refuseNewConnections) }
        _ = ask { PacketThread.Message.reportUse($0) }
        if losesCounters { _ = ask { PacketThread.Message.removeHandshakeFlows($0) } }
        collector.collectAll(isLast: true, now: monotonicNanoseconds())
    }

    /// Updates the ports whose connections the datapath tracks. Returns the tags of those that changed.
    func reconcileTracking(_ control: inout Control) -> Set<Tag> {
        let old = control.tracking.scope
        let noTable = TrackingPlan.Zones.noTable(missingModules: datapath.missingTrackerModules.map(\.rawValue))
        let zones: TrackingPlan.Zones? = DroppedErrors.attempt("new connections take the slow path") {
            guard let tracker = datapath.tracker else { return noTable }
            return tracker.hasZones ? .many : .shared(hostNetworks: try RouteNetlink().addresses().map(\.network))
        }
        control.tracking.plan = TrackingPlan(
            control.fabric, bound: control.numbers.keys, zones ?? noTable,
            hostsByOrigin: Dictionary(control.peers.map { ($1.stampOrigin, $0) }, uniquingKeysWith: min))
        let scope = control.tracking.scope
        collector.follow(control.fabric, scope, control.replication, peers: control.peers, now: monotonicNanoseconds())
        announceMissingZones(&control)
        return scope.changes(from: old)
    }

    private func makeRoomForRows(now: UInt64) {
        let gone = state.makeRoom(
            tenants: {
                let topology = topology
                return Dictionary(
                    topology.bridges.keys.map { (Tag.bridge($0), Tag.tenant($0.tenant)) }
                        + topology.routers.keys.map { (Tag.router($0), Tag.tenant($0.tenant)) }
                ) { $1 }
            }, now: now)
        if !gone.isEmpty { stateChanged(gone) }
    }

    /// Tells other hosts which ports have no zone, so that rows own the connections with them.
    private func announceMissingZones(_ control: inout Control) {
        let now = monotonicNanoseconds()
        let (owners, old) = (control.tracking.plan.portsWithoutZone, control.tracking.announced)
        guard owners != old.owners || now > old.at + StateLimits.healthLifetimeNanoseconds / 10 else { return }
        control.tracking.announced = (owners, now)
        // A missing zone has no gossip message of its own: it is sent as a failed health check of a dummy pool member, with
        // the port as the pool. The failure's kind only lets packet traces show the cause: `.unreachable` means missing
        // kernel features, and `.refused` any other cause.
        let finding: MemberHealth.Finding =
            control.tracking.scope.missingKernelFeatures.isEmpty ? .refused : .unreachable
        var entries = NewLogEntries()
        for owner in owners.union(old.owners) {
            let health =
                owners.contains(owner)
                ? MemberHealth(isUp: false, finding, since: 0) : MemberHealth(isUp: true, .answered, since: 0)
            _ = state.note(health, of: Tag.trackerMember, pool: owner, now: now, newEntries: &entries)
        }
        if !entries.isEmpty { control.replication?.replicate(entries, first: [], now: now) }
    }
}
