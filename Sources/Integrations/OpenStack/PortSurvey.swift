// SPDX-License-Identifier: Apache-2.0
import Endpoints
import Linux
import Neutron
import Store
import Synchronization

/// Queries the hosts for their working ports, one round at a time, so that tenants can't fill their queues.
final class PortSurvey: Sendable {
    private let turns = Turns()
    private let last = Mutex<(began: ContinuousClock.Instant, ports: ForwardingPorts)?>(nil)

    /// The result of a round that began after this call.
    func ports(of node: any OpenStackNode, for project: String) async -> ForwardingPorts {
        let called = ContinuousClock.now
        await turns.begin(for: project)
        defer { turns.end() }
        if let last = last.withLock({ $0 }), last.began > called { return last.ports }
        let began = ContinuousClock.now
        let ports = await node.forwardingPorts(on: ForwardingPorts.hosts(in: node.replica.state.topology))
        last.withLock { $0 = (began, ports) }
        return ports
    }
}
