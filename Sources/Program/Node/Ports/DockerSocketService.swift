// SPDX-License-Identifier: Apache-2.0
import Docker
import Glibc
import Linux
import Log
import Machines
import Runtimes
import Store
import Topology

/// Points Docker's socket at this node, and leaves a ``DockerStandIn`` behind if containers outlive the node.
struct DockerSocketService: NodeService {
    let name: String
    let replica: Replica
    let socket: String

    func connect() {
        _ = DroppedErrors.attempt("Docker can't reach this node") { try DockerSocket(node: socket).link() }
    }

    func stop() {
        let ports = replica.localState.topology.ports(on: name) { $0.owner == Reattachments.anonymousOwner }
        guard ports.contains(where: { Veth.isPresent($0.interface ?? "") }) else { return }
        _ = DroppedErrors.attempt("Docker will wait for this node when it removes containers") {
            let null = Descriptor(try SystemError.check(open("/dev/null", O_RDWR | O_CLOEXEC), "open /dev/null"))
            return try Spawn(
                program: "/proc/self/exe", arguments: ["sel-docker", DockerStandIn.subcommand, socket],
                input: null.number,
                output: null.number, error: null.number, ownSession: true
            ).start()
        }
    }
}
