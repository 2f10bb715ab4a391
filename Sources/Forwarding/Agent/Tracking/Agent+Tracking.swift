// SPDX-License-Identifier: Apache-2.0
import CLinux
import Datapath
import Fabric
import FlowState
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
    var collecting: (thread: NamedThread, stop: Descriptor)?
}

extension Agent {
    /// Lets the datapath track connections. Call this once all nodes know ``TunnelKeys/tracked``. Doesn't block.
    package func allowTracking() {
        mayTrack.store(true, ordering: .relaxed)
    }

    /// Gives the open connections in the datapath their rows.
    @available(*, noasync)
    package func collectConnections() { collector?.collectAll(now: monotonicNanoseconds()) }

    /// The number of ports whose connections the datapath tracks.
    package var trackedPorts: Int { control.withLock { $0.tracking.scope.zones.count } }

    func startCollecting(_ control: inout Control) throws {
        guard let collector else { return }
        state.onMissingConnection { collector.fetch($0, $1, now: monotonicNanoseconds()) }
        let stop = Descriptor(try SystemError.check(cl_eventfd(), "create an event descriptor"))
        let thread = try NamedThread("sel-collect") { [self] in
            let pause = Int32(ConnectionCollector.stepInterval / 1_000_000)
            while !waitReadable(stop.number, timeoutMilliseconds: collector.isIdle ? 8 * pause : pause) {
                collector.step(now: monotonicNanoseconds())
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
        // Flows first: they may still have the FIN of an earlier connection on the same ports, which the sweep corrects.
        _ = ask { PacketThread.Message.reportUse($0) }
        collectConnections()
    }

    /// Updates the ports whose connections the datapath tracks. Returns the tags of those that changed.
    func reconcileTracking(_ control: inout Control) -> Set<Tag> {
        control.tracking.scope.isAllowed = mayTrack.load(ordering: .relaxed)
        guard let tracker = datapath.tracker, control.tracking.scope.isAllowed else { return [] }
        let plan = DroppedErrors.attempt("new connections are slow") {
            let networks = tracker.hasZones ? nil : try RouteNetlink().addresses().map(\.network)
            return TrackingPlan(control.topology, bound: control.numbers.keys, sharedWith: networks)
        }
        control.tracking.plan = plan ?? TrackingPlan()
        let zones = wantedZones(control.tracking)
        collector?.follow(control.tracking.plan, tracked: Set(zones.keys), control.replication)
        let old = exchange(&control.tracking.scope.zones, with: zones)
        return Set(old.keys).union(zones.keys).filter { old[$0] != zones[$0] }
    }

    private func wantedZones(_ tracking: TrackingControl) -> [Tag: TrackingZone] {
        tracking.isFull ? [:] : tracking.plan.zones(state)
    }

    /// Takes ports out of the datapath's table while it or their share of rows is half full, and back again.
    private func followLimits() {
        guard let (count, limit) = datapath.tracker?.occupancy else { return }
        control.withLockIfAvailable { control in
            control.tracking.isFull = count >= limit / 8 * (control.tracking.isFull ? 3 : 4)
            let isCurrent =
                control.tracking.scope.isAllowed == mayTrack.load(ordering: .relaxed)
                && control.tracking.scope.zones == wantedZones(control.tracking)
            if !isCurrent, control.hasInherited { _ = publish(&control, changed: []) }
        }
    }
}
