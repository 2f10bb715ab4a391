// SPDX-License-Identifier: Apache-2.0
import Datapath
import Glibc
import HostStack
import Linux
import Netlink
import Synchronization
import Testing
import Wire

/// What other programs do to a datapath's share of its host.
extension ConformanceTests {
    /// Sends a frame through a flow of its own from one port to another.
    private func carries(_ bench: Bench, from source: PortNumber, to target: PortNumber) throws -> Bool {
        bench.install(flow(udp(), at: source, [.etherType], [.output(target)]))
        try bench.send(udp(), into: 1)
        return try bench.receive(from: 2) == udp()
    }

    @Test(arguments: Engines.all)
    func `a handler is woken when it wants, before the next tick`(_ kind: DatapathKind) throws {
        try Bench.run(kind) { bench in
            // By ticks alone this would take longer than the test waits.
            bench.handler.wantedWakes.withLock { $0 = 120 }
            try wait("the wakes") { bench.handler.wantedWakes.withLock { $0 == 0 } }
        }
    }

    @Test(arguments: Engines.all)
    func `a port whose interface was replaced is found without any news of it`(_ kind: DatapathKind) throws {
        try Bench.run(kind) { bench in
            #expect(bench.datapath.repair(linksChanged: true).needsNoSetup)
            let route = try RouteNetlink()
            let here = Descriptor(
                try SystemError.check(open("/proc/thread-self/ns/net", O_RDONLY), "open the namespace"))
            try route.remove("p0")
            try route.addVeth("p0", mtu: 1500, peer: "q0", peerNamespace: here.number)
            let damage = bench.datapath.repair(linksChanged: true)
            #expect(damage.lostPorts == [bench.numbers[0]])
            #expect(damage.reports == [])
            try bench.datapath.removePort(bench.numbers[0])
            _ = try bench.datapath.addPort(.interface("p0"))
            #expect(bench.datapath.repair(linksChanged: true).needsNoSetup)
            #expect(try carries(bench, from: bench.numbers[1], to: bench.numbers[2]))
        }
    }

    @Test(arguments: Engines.all)
    func `chains that nobody needs are removed`(_ kind: DatapathKind) throws {
        try Bench.run(kind) { bench in
            // Not every kernel has chains at interfaces.
            guard let guardian = try? IngressGuard(), (try? guardian.close("q0")) != nil else { return }
            #expect(bench.datapath.repair(linksChanged: false).reports == [])
            let left = try guardian.chains().keys.sorted()
            #expect(left == (kind == .kernel ? [] : ["p0", "p1", "p2"]))
        }
    }

    @Test(.enabled(if: Engines.all.contains(.userspace), "SELVAGE_ENGINE selects another datapath"))
    func `interfaces that another program opened to the host are closed again`() throws {
        try Bench.run(.userspace) { bench in
            let guardian = try IngressGuard()
            _ = bench.datapath.repair(linksChanged: true)
            try guardian.open(["p0", "p2"])
            let news = waitReadable(any: bench.datapath.repairTriggers, timeoutMilliseconds: 120_000)
            #expect(news.contains(true))
            let damage = bench.datapath.repair(linksChanged: false)
            #expect(damage.needsNoSetup)
            #expect(damage.reports.map(\.kind) == [.chains])
            // The test's thread is the other program.
            #expect(damage.reports.first?.text.hasPrefix("bench removed the nftables chains") == true)
            #expect(try guardian.chains() == ["p0": .init(), "p1": .init(), "p2": .init()])
            #expect(bench.datapath.repair(linksChanged: false).reports == [])
        }
    }

    @Test(.enabled(if: Engines.all.contains(.userspace), "SELVAGE_ENGINE selects another datapath"))
    func `of what comes in by a port the host gets its own VLANs alone`() throws {
        try Bench.run(.userspace) { bench in
            // A bridge stands for the host's stack: it gets what the chain lets pass, and sends it out of the other port.
            let route = try RouteNetlink()
            try route.addBridge("br0")
            for name in ["p0", "p1"] { try route.setMaster(name, bridge: "br0") }
            try route.setUp("br0")
            try IngressGuard().close("p0", except: [VLANTag(id: 10), VLANTag(id: 11, tpid: 0x88a8)])
            func next() throws -> [UInt8] {
                // The bridge has things to say, too.
                try bench.receive(from: 1) { $0[6..<12] == udp()[6..<12] }
            }
            // The first of them that arrives is the first that may.
            let frames = [
                udp(), Frame.tagged(udp(), vlan: 11), Frame.tagged(udp(), vlan: 100), Frame.tagged(udp(), vlan: 0x600a),
            ]
            for frame in frames { try bench.send(frame, into: 0) }
            #expect(try next() == frames[3])
            for frame in [frames[0], Frame.tagged(udp(), vlan: 11, tpid: 0x88a8)] { try bench.send(frame, into: 0) }
            #expect(try next() == Frame.tagged(udp(), vlan: 11, tpid: 0x88a8))
            // The datapath does not know of these VLANs: no interface has them here.
            _ = bench.datapath.repair(linksChanged: true)
            #expect(try IngressGuard().chains()["p0"] == .init())
        }
    }

    @Test(arguments: Engines.all)
    func `an intact datapath needs no repair, and one that another program removed is made again`(_ kind: DatapathKind)
        throws
    {
        try Bench.run(kind) { bench in
            #expect(bench.datapath.repair(linksChanged: true).needsNoSetup)
            // Other programs can remove only the kernel's datapath.
            guard kind == .kernel else { return }
            try bench.datapath.setMeter(MeterNumber(1), MeterSpecification(kilobits: 1000, burst: 100_000))
            #expect(try KernelDatapath.removeRemains(of: "seltest"))
            #expect(throws: SystemError.self) { try bench.datapath.ports() }
            let damage = bench.datapath.repair(linksChanged: false)
            #expect(damage.lostPorts == Set(bench.numbers) && damage.lostMeters)
            #expect(bench.datapath.repair(linksChanged: false).reports.map(\.kind) == [.datapath])
            for number in bench.numbers { try bench.datapath.removePort(number) }
            let numbers = try (0..<3).map { try bench.datapath.addPort(.interface("p\($0)")) }
            #expect(Set(numbers).isDisjoint(with: bench.numbers))
            #expect(try carries(bench, from: numbers[1], to: numbers[2]))
            #expect(bench.datapath.repair(linksChanged: true).needsNoSetup)
        }
    }
}
