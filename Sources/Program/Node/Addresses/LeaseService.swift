// SPDX-License-Identifier: Apache-2.0
import Agent
import Controllers
import FlowState
import Linux
import Log
import Store
import Topology

/// Connects DHCP leases with the topology: planners see them, conflicts raise an alarm, and a restore brings them back.
struct LeaseService: NodeService, Reconciler {
    let replica: Replica
    let agent: Agent
    let restoredFile: String
    let fileThread: SerialThread
    var duplicates: DuplicateAddresses

    /// The journal has the restored leases by then.
    private static let journalDelay = Duration.seconds(10)

    /// Call this after the journal has been read.
    func restore() throws {
        replica.plan(with: agent.state.leaseDirectory { [agent] in agent.fabric })
        guard let saved = try Files.read(restoredFile, limit: StoreLimits.snapshotBytes) else { return }
        DroppedErrors.attempt("the snapshot's DHCP leases are lost") {
            try agent.state.restoreLeases(saved, of: replica.state.topology, now: monotonicNanoseconds())
        }
    }

    var controllers: [Controller] {
        [
            Controller("restored-leases", thread: fileThread) { [restoredFile] _ in Files.remove(restoredFile) }
                .with(initialDelay: Self.journalDelay),
            Controller("duplicate-addresses", every: .seconds(2), reconciler: self).with(cooldown: .proportional),
        ]
    }

    mutating func reconcile(_ pass: inout Pass) {
        let alarms = duplicates.find(in: agent.fabric, agent.state, now: monotonicNanoseconds()).map {
            Alarm(.duplicateAddress, about: "\($0.holder.device) \($0.address)", $0.cause, remedy: $0.remedy)
        }
        replica.alarms.set(.duplicateAddress, alarms)
    }
}
