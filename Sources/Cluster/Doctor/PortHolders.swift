// SPDX-License-Identifier: Apache-2.0
import Diagnosis
import FoundationEssentials
import Linux
import Netlink

extension TakenPort {
    /// Bytes that are read of each table of sockets. Listening sockets come first.
    private static let tableBytes = 4 << 20

    /// This port with the program that has it; `nil` if it is free.
    func withHolder(_ links: [RouteNetlink.Link]) -> TakenPort? {
        // Tunnels are of IPv4, but a socket of IPv6 may have the port for both families.
        let inodes = (isTCP ? ["tcp", "tcp6"] : ["udp", "udp6"]).flatMap { table in
            let text = Files.text(of: "/proc/thread-self/net/\(table)", limit: Self.tableBytes) ?? ""
            return HostTexts.inodes(atPort: port, isTCP: isTCP, in: text)
        }
        if inodes.isEmpty { return nil }
        let sockets = Set(inodes.map { "socket:[\($0)]" })
        let holder = RunningProcess.all.first { process in
            let directory = "/proc/\(process.pid)/fd"
            // Processes end meanwhile, and those of other users may be closed to this one.
            let descriptors = (try? FileManager.default.contentsOfDirectory(atPath: directory)) ?? []
            return descriptors.contains { targetOfLink("\(directory)/\($0)").map(sockets.contains) ?? false }
        }
        var taken = self
        taken.program = holder?.name
        taken.processID = holder?.pid
        if holder == nil, use == .tunnels { taken.interfaces = links.filter { $0.kind == "vxlan" }.map(\.name) }
        return taken
    }
}
