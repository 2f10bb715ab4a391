// SPDX-License-Identifier: Apache-2.0
import Datapath
import Fabric
import Netlink
import Topology
import Wire

/// Guaranteed rates of machines, kept by queues on the interfaces of the tunnels.
extension Agent {
    /// Sets the queues that ports here need. Call it before installing flows that use them.
    ///
    /// - Returns: tags of the ports whose queues came or went.
    func reconcileQueues(_ control: inout Control) -> Set<Tag> {
        control.queueProblem = nil
        var promised: [PortPath: UInt32] = [:]
        for path in control.numbers.keys {
            if let guarantee = control.topology.ports[path].map(control.topology.quality)?.guarantee {
                promised[path] = guarantee
            }
        }
        let place = control.topology.hosts[host]
        if place?.rate == nil, let path = promised.keys.min() {
            control.queueProblem =
                "\(path): its guaranteed rate isn't enforced: this host's rate isn't known; set its rate in hosts"
            promised = [:]
        }
        var queues = control.queues.filter { promised[$0.key] != nil }
        var next: UInt16 = 2
        // The number of a removed queue stays reserved until its flows are re-evaluated.
        let taken = Set(control.queues.values)
        for path in promised.keys.sorted() where queues[path] == nil && queues.count < UnderlayQueues.most {
            while taken.contains(next) { next += 1 }
            queues[path] = next
            next += 1
        }
        if let left = promised.keys.filter({ queues[$0] == nil }).min() {
            control.queueProblem =
                "\(left): its guaranteed rate isn't enforced: this host has \(UnderlayQueues.most) queues already"
        }
        let changed = Set(queues.keys).symmetricDifference(control.queues.keys)
        let wanted = place?.rate.flatMap { rate -> UnderlayQueues? in
            if queues.isEmpty { return nil }
            let guarantees = queues.map { ($0.value, promised[$0.key] ?? 0) }
            return UnderlayQueues(
                locals: Set((place?.tunnelAddresses ?? [:]).values), rate: rate,
                guarantees: Dictionary(guarantees, uniquingKeysWith: { a, _ in a }))
        }
        if control.queuesMade != .some(wanted) {
            do {
                try datapath.setQueues(wanted)
                control.queuesMade = .some(wanted)
            } catch {
                // It is tried again with the next change.
                control.queuesMade = nil
                if wanted != nil { control.queueProblem = "guaranteed rates aren't enforced: \(error)" }
            }
        }
        control.queues = queues
        return Set(changed.map { .port($0) })
    }
}
