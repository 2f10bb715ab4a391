// SPDX-License-Identifier: Apache-2.0
import Consensus
import Controllers
import Endpoints
import Machines
import Runtimes
import Store
import Synchronization
import Topology

/// Commits the host's reattachments when there is a leader again, and reports the workloads that have lost their port.
struct ReattachmentController: NodeService {
    let name: String
    let replica: Replica

    var controllers: [Controller] { [Controller("reattachments", on: [.topologyChanged], reconcile)] }

    private func reconcile(_ pass: inout Pass) async throws {
        pass.period = .milliseconds(500)
        if replica.agreement.leader != nil {
            do { try await replica.commitReattachments() } catch is StoreRefusal {}
        }
        let lost = replica.reattachments.lost.withLock { lost in
            lost = lost.filter { interface, _ in
                let place = HostInterface(host: name, interface: interface)
                return Veth.isPresent(interface) && replica.withState { $0.topology.port(at: place) == nil }
            }
            return lost
        }
        let alarms = lost.map { interface, port in
            Alarm(
                .lostPort, about: "\(port)",
                "the workload at \(interface) is disconnected: it started without quorum, and the cluster has moved or deleted \(port)",
                remedy: "stop that workload, or restart it")
        }
        replica.alarms.set(.lostPort, alarms)
        if lost.isEmpty, replica.reattachments.current.isEmpty { pass.period = nil }
    }
}
