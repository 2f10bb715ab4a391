// SPDX-License-Identifier: Apache-2.0
import API
import Agent
import Controllers
import Datapath
import Endpoints
import Linux
import Log
import Machines
import Store
import Topology

/// Moves a port to this host when its machine sends the first frame at the port's `next` interface.
struct MigrationController: NodeService, Reconciler {
    let name: String
    let replica: Replica
    let workloads: MachineNotes
    /// Flows carry the later frames, so an arrival is remembered until it is stored.
    var arrived: [PortPath: HostInterface] = [:]

    var controllers: [Controller] { [Controller("migration", on: [.workloadSeen], reconciler: self)] }

    mutating func reconcile(_ pass: inout Pass) async throws {
        for path in workloads.takeArrivals() { arrived[path] = replica.state.topology.ports[path]?.next }
        for (path, place) in arrived {
            do {
                try await move(path, to: place)
                arrived[path] = nil
            } catch {
                if !(error is StoreRefusal) { DroppedErrors.note("a port doesn't follow its workload", error) }
                pass.deadline = pass.now + .milliseconds(200)
            }
        }
    }

    private func move(_ path: PortPath, to place: HostInterface) async throws {
        let outcome = await replica.write(from: .local) { draft in
            guard var port = draft.old(.port(path))?.as(Port.self), port.next == place, place.host == name
            else { return false }
            port.advance()
            draft.put(TopologyObject(port))
            return true
        }
        // Repeating a move whose outcome is unknown does no harm: a port that has moved has no `next`.
        let hasMoved = try outcome.get().result
        if hasMoved { Log.ports.info("port moved here with its workload", metadata: path.logFields()) }
    }
}
