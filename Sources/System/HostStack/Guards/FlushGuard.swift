// SPDX-License-Identifier: Apache-2.0
import Glibc
import Linux
import Netlink
import Wire

/// A small table that survives `nft flush ruleset`, because a socket owns it (Linux 5.12). While the node's other rules are
/// missing, it drops all packets of egress links, and keeps NAT active: otherwise the host would reset their connections.
///
/// A process of its own holds the socket, since workloads keep running when the node stops.
package struct FlushGuard: Sendable {
    package static let subcommand = "hold-guard"
    /// Without the program's name, so that `pkill selvage` spares it.
    private static let processName = "sel-guard"
    /// A saved ruleset that names an owned table fails to load. nft doesn't quote the final space, so the saved copy is
    /// another table, which ends with the nft that loads it.
    private static let table = NFTables.Table(.inet, "selvage_guard ")

    private var holder: Int32?

    /// The holder's main function. The socket is its standard input.
    package static func run() {
        write(open("/proc/self/comm", O_WRONLY), processName, processName.utf8.count)
        while interfaceExists(HostProbe.link) || EgressID.all.contains(where: { interfaceExists($0.interface) }) {
            sleep(1)
        }
    }

    /// Call it after the links have been created or removed.
    mutating func update(isNeeded: Bool, _ tables: NFTables) throws {
        if isNeeded, tables.exists(Self.table) { return }
        if let old = holder.take() {
            kill(old, SIGKILL)
            waitpid(old, nil, 0)
        }
        guard isNeeded else { return }
        let owner = try NFTables()
        defer { withExtendedLifetime(owner) {} }
        try owner.commit(Self.definition, "create the table \(Self.table)")
        let socket = owner.socket.descriptor
        holder = try Spawn(
            program: "/proc/self/exe", arguments: [Self.processName, Self.subcommand], input: socket, output: socket,
            error: socket, ownSession: true
        ).start()
    }

    private static var definition: [NetlinkMessage] {
        let (prerouting, postrouting): (UInt32, UInt32) = (0, 4)
        let name = Array(EgressID.prefix.utf8)
        let isUnmarked = [NFTMatch(.inputName, bytes: name), NFTMatch(.mark, HostMark.base, mask: 0xff00_0000).negated]
        let leavesElsewhere = NFTMatch(.outputName, bytes: name).negated
        let leaks: [[NFTMatch]] = [
            [
                .init(.originalZone, EgressID.zones.lowerBound - 1, mask: 0xff00),
                .init(.connectionDirection, bytes: [1]), leavesElsewhere,
            ],
            [
                .init(.connectionMark, HostMark.base, mask: 0xff00_0000),
                NFTMatch(.connectionMark, UInt32(0), mask: 0xff).negated,
                .init(.connectionDirection, bytes: [0]), leavesElsewhere,
            ],
            [
                .init(.family, bytes: [NFTables.Family.ip.rawValue]),
                .init(.networkHeader(offset: 16), bytes: HostProbe.remote(.ipv4).bytes),
            ],
            [
                .init(.family, bytes: [NFTables.Family.ip6.rawValue]),
                .init(.networkHeader(offset: 24), bytes: HostProbe.remote(.ipv6).bytes),
            ],
        ]
        // The filter chains directly follow `early` and `last` of the main table.
        return [
            table.createOwned, table.chain("keep_nat", type: "nat", hook: prerouting, priority: 100),
            table.chain("early", hook: prerouting, priority: -449),
            table.chain("last", hook: postrouting, priority: 201),
            table.rule(in: "early", isUnmarked, accepts: false),
        ] + leaks.map { table.rule(in: "last", $0, accepts: false) }
    }
}
