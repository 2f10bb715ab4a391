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

/// The connections that a host's datapath tracks.
struct TrackingControl {
    var plan = TrackingPlan()
    var scope = TrackingScope()
    /// Set once the datapath's table is half full, until it is down to 3/8. The other half of the kernel's is the host's.
    var isFull = false
    /// The host and ports that other hosts were told to have no room, and when.
    var announced: (owners: Set<Tag>, at: UInt64) = ([], 0)
    var collecting: (thread: NamedThread, stop: Descriptor)?
}

extension Agent {
    /// Lets the datapath track connections. Call this once all nodes have ``TunnelKeys/trackingFormat``. Doesn't block.
    package func allowTracking() {
        mayTrack.store(true, ordering: .relaxed)
    }

    package var isTrackingAllowed: Bool { mayTrack.load(ordering: .relaxed) }

    /// Gives the open connections in the datapath their rows.
    @available(*, noasync)
    package func collectConnections() { collector?.collectAll(now: monotonicNanoseconds()) }

    /// The number of ports whose connections the datapath tracks.
    package var trackedPorts: Int { control.withLock { $0.tracking.scope.openingPorts.count } }

    func startCollecting(_ control: inout Control) throws {
        if let collector { state.onMissingConnection { collector.fetch($0, $1, now: monotonicNanoseconds()) } }
        let stop = Descriptor(try SystemError.check(cl_eventfd(), "create an event descriptor"))
        let thread = try NamedThread("sel-collect") { [self] in
            let pause = Int32(ConnectionCollector.stepInterval / 1_000_000)
            while !waitReadable(stop.number, timeoutMilliseconds: collector?.isIdle != false ? 8 * pause : pause) {
                collector?.step(now: monotonicNanoseconds())
                followLimits()
            }
        }
        control.tracking.collecting = (thread, stop)
    }

    /// Collects for the last time. Call this while rows still reach the journal.
    package func stopCollecting() {
        guard let (thread, stop) = control.withLock({ $0.tracking.collecting.take() }) else { return }
        cl_eventfd_signal(stop.number)
        thread.join()
        datapath.tracker?.retire()
        for thread in control.withLock({ $0.threads }) { thread.post(.refuseNewConnections) }
        // Flows first: they may still have the FIN of an earlier connection on the same ports, which the sweep corrects.
        _ = ask { PacketThread.Message.reportUse($0) }
        collector?.collectAll(isLast: true, now: monotonicNanoseconds())
    }

    /// Updates the ports whose connections the datapath tracks. Returns the tags of those that changed.
    func reconcileTracking(_ control: inout Control) -> Set<Tag> {
        guard mayTrack.load(ordering: .relaxed) else { return [] }
        let noTable = TrackingPlan.Zones.noTable(missingModules: datapath.missingTrackerModules.map(\.rawValue))
        let zones: TrackingPlan.Zones? = DroppedErrors.attempt("new connections take the slow path") {
            guard let tracker = datapath.tracker else { return noTable }
            return tracker.hasZones ? .many : .shared(hostNetworks: try RouteNetlink().addresses().map(\.network))
        }
        control.tracking.plan = TrackingPlan(control.fabric, bound: control.numbers.keys, zones ?? noTable)
        let scope = control.tracking.plan.scope(state, isFull: control.tracking.isFull)
        collector?.follow(control.fabric, scope, control.replication)
        let old = exchange(&control.tracking.scope, with: scope)
        announceCapacity(&control)
        return scope.changes(from: old, localPorts: control.numbers.keys.map(Tag.port))
    }

    /// Stops new entries while the datapath's table or a port's share of rows is half full.
    private func followLimits() {
        let (count, limit) = datapath.tracker?.occupancy ?? (0, .max)
        control.withLockIfAvailable { control in
            control.tracking.isFull = count >= limit / 8 * (control.tracking.isFull ? 3 : 4)
            let isCurrent =
                control.tracking.scope.isAllowed == mayTrack.load(ordering: .relaxed)
                && control.tracking.scope == control.tracking.plan.scope(state, isFull: control.tracking.isFull)
            if !isCurrent, control.hasInherited { _ = publish(&control, changed: []) }
            announceCapacity(&control)
        }
    }

    /// Tells other hosts where servers get no entries, so that connections to them begin with rows.
    private func announceCapacity(_ control: inout Control) {
        let now = monotonicNanoseconds()
        let owners = control.tracking.plan.portsWithoutZone.union(control.tracking.scope.isFull ? [.host(host)] : [])
        let old = control.tracking.announced
        guard owners != old.owners || now > old.at + StateLimits.healthLifetimeNanoseconds / 10 else { return }
        control.tracking.announced = (owners, now)
        // Only traces on other hosts read the finding.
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
