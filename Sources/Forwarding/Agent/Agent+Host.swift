// SPDX-License-Identifier: Apache-2.0
import Datapath
import Fabric
import HostStack
import Linux
import Netlink
import Synchronization
import Topology
import Wire

/// Changes on the host: interfaces that appear or disappear, and changes of other programs to the datapath.
extension Agent {
    /// Repairs the datapath, and updates ports and tunnels after changes of interfaces or addresses.
    ///
    /// - Parameter linksChanged: whether interfaces or addresses may have changed since the last call.
    /// - Returns: reports for operators.
    @available(*, noasync)
    package func followHost(linksChanged: Bool) -> [HostReport] {
        control.withLock { control in
            var damage = datapath.repair(linksChanged: linksChanged)
            let hasOtherVitals = (linksChanged || control.boundary.needsSurvey()) && surveyHost(&control)
            if let report = control.boundary.repair() { damage.reports.append(report) }
            var changed = followPathMTUs(&control)
            guard linksChanged || hasOtherVitals || !damage.needsNoSetup else {
                // Another process may have let go of a tunnel's UDP port.
                if control.tunnelProblem != nil, reconcileTunnels(&control) {
                    changed.formUnion(control.topology.hosts.keys.map(Tag.host))
                }
                if !changed.isEmpty { _ = publish(&control, changed: changed) }
                return damage.reports
            }
            // Remove all lost ports before adding any, because port numbers may be reused.
            if release(&control, damage) { changed.formUnion(control.topology.hosts.keys.map(Tag.host)) }
            // A bound port whose interface was removed or renamed is among the lost ones.
            let lost = damage.lostPorts.isEmpty ? [:] : control.numbers.filter { damage.lostPorts.contains($0.value) }
            let concerned = hasOtherVitals ? allBindings(control) : Set(control.problems.keys).union(lost.keys)
            changed.formUnion(reconcileBindings(&control, concerned, lost: damage.lostPorts).map(Tag.port))
            changed.formUnion(readInterfaceMTUs(&control))
            // The address of a tunnel may have come with an interface.
            if !damage.needsNoSetup || control.tunnelProblem != nil, reconcileTunnels(&control) {
                changed.formUnion(control.topology.hosts.keys.map(Tag.host))
            }
            // The interface with the queues may be new, or another program's queues on it may be gone.
            if !control.queues.isEmpty {
                control.queuesMade = nil
                changed.formUnion(reconcileQueues(&control))
            }
            if !changed.isEmpty || !damage.needsNoSetup { _ = publish(&control, changed: changed) }
            return damage.reports
        }
    }

    /// Forgets lost meters, tunnels and collectors, so that they are made again. Returns whether a tunnel was lost.
    private func release(_ control: inout Control, _ damage: HostDamage) -> Bool {
        if damage.lostMeters {
            control.meters = [:]
            control.staleMeters = []
        }
        for (target, port) in control.collectors where damage.lostPorts.contains(port.number) {
            control.collectors[target] = nil
            removePort(port.number)
        }
        let tunnels = control.tunnels.filter { damage.lostPorts.contains($0.value) }
        for end in tunnels.keys { control.tunnels[end] = nil }
        // The kernel has one port for each encapsulation, which all tunnel ends share.
        for number in Set(tunnels.values) { removePort(number) }
        return !tunnels.isEmpty
    }
}
