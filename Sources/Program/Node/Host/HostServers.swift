// SPDX-License-Identifier: Apache-2.0
import Glibc
import HostSide
import Linux
import Netlink
import Topology

/// Finds the host's own servers at ports that are to be published.
struct HostServers {
    /// Programs that bind the ports of their containers, only to reserve them.
    private static let runtimes: Set<String> = ["podman", "conmon", "conmonrs", "crio"]
    /// The first id of users that are people (login.defs(5)).
    private static let firstPerson: UInt32 = 1000

    /// Whether each socket of the last call is a server, by inode.
    private var isServer: [UInt32: Bool] = [:]
    /// The ports of the last call; `nil` at the start, when an earlier run may have published all.
    private var published: [PublishedPort]?

    private var ownSockets: Set<UInt32> { Set(RunningProcess(getpid()).sockets) }

    /// A server keeps its port, also one that starts later. But a person's program can't take a port that is published already.
    @available(*, noasync)
    mutating func find(at ports: [PublishedPort]) throws -> Set<Listener> {
        let found = try Set(ports.map(\.transport.number)).flatMap(Listener.all).filter {
            ports.contains(where: $0.contests)
        }
        let new = found.filter { isServer[$0.inode] == nil }
        let reserved =
            new.isEmpty
            ? []
            // The node's random ports only send tunnel packets. Its servers are reserved elsewhere.
            : Set(RunningProcess.all.filter { Self.runtimes.contains($0.name ?? "") }.flatMap(\.sockets))
                .union(ownSockets.intersection(new.filter(\.mayBeClient).map(\.inode)))
        var known: [UInt32: Bool] = [:]
        for listener in found {
            known[listener.inode] =
                isServer[listener.inode]
                ?? (!reserved.contains(listener.inode)
                    && (listener.user < Self.firstPerson || !(published ?? ports).contains(where: listener.contests)))
        }
        isServer = known
        published = ports
        return Set(found.filter { known[$0.inode] == true })
    }
}
