// SPDX-License-Identifier: Apache-2.0
import CLinux
import Datapath
import HostStack
import Netlink
import Testing
import Wire

extension ConformanceTests {
    @Test(arguments: Engines.all)
    func `floods with many copies arrive whole and in order`(_ kind: DatapathKind) throws {
        try Bench.run(kind) { bench in
            let outputs = Array(repeating: Action.output(bench.numbers[1]), count: 300) + [.output(bench.numbers[2])]
            bench.install(flow(udp(), at: bench.numbers[0], [.etherType], outputs))
            // Copies wait in the kernel's backlog, which holds 1,000 frames, while softirqs are deferred to their thread.
            let burst: UInt16 = kind == .kernel ? 2 : 20
            for first in stride(from: UInt16(1), through: 20, by: Int(burst)) {
                let frames = (first..<first + burst).map { udp(port: $0) }
                for frame in frames { try bench.send(frame, into: 0) }
                try #require(try frames.map { _ in try bench.receive(from: 2) } == frames)
            }
        }
    }

    @Test func `the link cache follows new, changed and removed links`() throws {
        try Bench.run(.userspace) { _ in
            var (cache, cursor) = (try LinkCache(), 0)
            let (route, first) = (try RouteNetlink(), cache.changes(since: &cursor))
            let (changed, removed) = (cl_interface_index("p0"), cl_interface_index("p1"))
            try route.setMTU("p0", 1400)
            try route.remove("p1")
            try route.addBoundVeth("p1", peer: "new", mtu: 1500, mac: nil)
            let (news, table) = (cache.changes(since: &cursor) ?? [], try cache.current())
            try #require(first == nil && news.isSuperset(of: [changed, removed]) && !news.contains(1))
            let dumped = try LinkTable(route.links())
            try #require(table.all.map(\.name) == dumped.all.map(\.name))
            try #require(table["q1"] == nil && table["new"]?.lower == cl_interface_index("p1"))
        }
    }
}
