// SPDX-License-Identifier: Apache-2.0
import Agent
import Linux
import Neutron
import OpenStack
import Store
import Synchronization
import Topology

/// Relays requests for metadata to Nova, and raises the alarm about Neutron's comparisons.
final class OpenStackService: NodeService {
    private let context: NodeContext
    private let relay: MetadataRelay
    private let watch = Mutex(ComparisonWatch())

    init(_ context: NodeContext) {
        self.context = context
        relay = MetadataRelay(context.replica)
    }

    private var now: Double { Double(monotonicNanoseconds()) / 1e9 }

    func handle(_ event: NodeEvent) {
        guard case .asked(.page(let question, let port)) = event else { return }
        Task { context.agent.deliver(await relay.answer(question, of: port), to: question) }
    }

    func compared(problem: String) { watch.withLock { $0.note(problem: problem, now: now) } }

    func run() async {
        while await Beat.next(.seconds(2)) {
            let topology = context.replica.state.topology
            let settings = DriverSettings(topology)
            let hasNetworks = settings != nil && topology.bridges.keys.contains { $0.tenant == NeutronResource.tenant }
            let interval = hasNetworks ? settings?.intervalSeconds : nil
            context.alarms.set(.neutron, watch.withLock { $0.alarm(intervalSeconds: interval, now: now) })
            if settings?.nova == nil { context.alarms.clear(.metadata) }
        }
    }
}
