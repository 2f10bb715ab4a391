// SPDX-License-Identifier: Apache-2.0
import Controllers
import Linux
import Neutron
import OpenStack
import Store
import Synchronization
import Topology

/// Raises the alarm about Neutron's comparisons.
final class OpenStackService: NodeService {
    private let replica: Replica
    private let watch = Mutex(ComparisonWatch())

    init(replica: Replica) {
        self.replica = replica
    }

    private var now: Double { Double(monotonicNanoseconds()) / 1e9 }

    func compared(problem: String) { watch.withLock { $0.note(problem: problem, now: now) } }

    var controllers: [Controller] { [Controller("neutron", every: .seconds(2), updateAlarms)] }

    func register(in router: inout PeerRouter) {
        router.handle(PeerCalls.neutronCompared) { [self] problem, _ in compared(problem: problem) }
    }

    private func updateAlarms(_: inout Pass) {
        let topology = replica.state.topology
        let settings = DriverSettings(topology)
        let hasNetworks = settings != nil && topology.bridges.keys.contains { $0.tenant == NeutronResource.tenant }
        let interval = hasNetworks ? settings?.intervalSeconds : nil
        replica.alarms.set(.neutron, watch.withLock { $0.alarm(intervalSeconds: interval, now: now) })
        if settings?.nova == nil { replica.alarms.clear(.metadata) }
    }
}
