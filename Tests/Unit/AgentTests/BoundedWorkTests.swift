// SPDX-License-Identifier: Apache-2.0
import Datapath
import Fabric
import Linux
import Simulation
import Synchronization
import TestSupport
import Testing
import Topology
import Wire

@testable import Agent

/// The work of a packet thread for one packet, one change and one wake-up.
struct BoundedWorkTests {
    private let topology: Topology
    private let sender: Port

    init() throws {
        topology = try draw(
            """
            hosts: { h1: { address: 192.0.2.1 } }
            tenants: { t: { bridges: { b: { ports: { a: { host: h1, interface: tap1 }, b: { host: h1, interface: tap2 } } } } } }
            """)
        sender = topology.ports(of: DevicePath(tenant: "t", name: "b"))[0]
    }

    /// Each frame needs a flow of its own.
    private func scene(_ topology: Topology, frames: UInt16) -> Scene {
        let scene = Scene(topology)
        let receiver = topology.ports(of: sender.path.device)[1]
        for number in 0..<frames {
            scene.send(
                Frame.ethernet(
                    from: sender.mac, to: receiver.mac, type: 0x1000 + number, payload: [UInt8](repeating: 0, count: 46)
                ), port: 1)
        }
        return scene
    }

    @Test func `a new port re-evaluates no flow between other ports`() {
        let scene = scene(topology, frames: 100)
        var next = topology
        let port = Port(path: PortPath(device: sender.path.device, name: "new"), kind: .bridge)
        next.ports[port.path] = port
        scene.apply(
            next,
            bound: Dictionary(uniqueKeysWithValues: zip(topology.ports.keys.sorted(), [PortNumber(1), PortNumber(2)])))
        #expect(scene.thread.counters.simulated == 100 && scene.datapath.installed.count == 100)
    }

    @Test func `a large change and a mass expiry are spread over many wake-ups`() {
        let scene = scene(topology, frames: 5000)
        var next = topology
        next.ports[sender.path]?.isEnabled = false
        scene.tick(by: 300_000)
        scene.apply(next)
        var forwarding: Int { scene.datapath.installed.values.count { !$0.actions.isEmpty } }
        #expect((4000..<5000).contains(forwarding))
        for _ in 0..<200 { scene.wake() }
        #expect(forwarding == 0 && scene.datapath.installed.count == 5000)

        scene.advance(2 * AgentLimits.idleNanoseconds)
        #expect((4000..<5000).contains(scene.datapath.installed.count))
        for _ in 0..<400 { scene.wake() }
        #expect(scene.datapath.installed.isEmpty)
    }

    @Test func `a change is acknowledged only when all its flows are re-evaluated`() throws {
        let scene = scene(topology, frames: 5000)
        let adopted = BlockingPromise<Bool>()
        let isAcknowledged = Atomic(false)
        let waiter = try NamedThread("waiter") { isAcknowledged.store(adopted.take(), ordering: .relaxed) }
        scene.tick(by: 300_000)
        scene.thread.post(.epoch(scene.thread.epoch, changed: [.port(sender.path)]))
        scene.thread.post(.revalidated(adopted))
        while !isAcknowledged.load(ordering: .relaxed), scene.thread.counters.simulated < 10_000 { scene.wake() }
        waiter.join()
        #expect(scene.thread.counters.simulated == 10_000)
    }

    @Test func `stored jumps that multiply drop the packet, and soon cost their tenant's share`() {
        var next = topology
        for level in 0..<16 {
            var chain = Chain(path: DevicePath(tenant: "t", name: "c\(level)"))
            chain.rules = (0..<(level < 15 ? 4 : 0)).map {
                Rule(id: "\($0)", condition: Condition(), action: .jump("c\(level + 1)"))
            }
            next.chains[chain.path] = chain
        }
        next.ports[sender.path]?.filters.inbound = "c0"
        let scene = scene(next, frames: 20)
        #expect(scene.thread.counts.drops == [.tooManyRules: 20])
        let steps = scene.thread.simulator.lastRuleSteps
        #expect(steps < AgentLimits.freeRuleSteps + 100)
        scene.thread.simulator.isTracing = true
        var key = FlowKey()
        (key.inPort, key.etherSource) = (1, sender.mac)
        scene.thread.resimulate(key)
        let trace = scene.thread.simulator.verdict.trace
        #expect(trace.count == 41 && trace.last?.text.hasPrefix("too many rules") == true)
    }

    @Test func `a tenant's mirrors and captures leave room for the operator's`() {
        var next = topology
        for number in 0..<21 {
            let own = Mirror.Target.port(PortPath(device: sender.path.device, name: "b"))
            var mirror = Mirror(
                path: DevicePath(tenant: "t", name: number < 20 ? "a\(number)" : "ids"),
                target: number < 20 ? own : .erspan(IPv4Address(bits: 0xcb00_7109), session: 7))
            mirror.sources = ["b/a"]
            next.mirrors[mirror.path] = mirror
        }
        let captures = Captures()
        let ids = [0, 1, 2, 3, 4, Mirror.operatorCaptureBit]
        #expect(ids.filter { captures.collect($0, at: sender.path, received: 0, now: 0) == nil } == [4])
        let scene = scene(captures.addingMirrors(to: next), frames: 1)
        let copies = scene.thread.simulator.verdict.copies
        #expect(copies.count == 16 + 1 + 5 && scene.thread.counters.lostCopies == 4)
    }

    @Test func `a container is announced to many ports in slices`() {
        let scene = scene(topology, frames: 0)
        let announcement = ContainerAnnouncement(
            frames: [Frame.reverseARP(for: sender.mac)], ports: .init(repeating: .port(sender.path), count: 4000))
        var copies: Int { scene.datapath.sent.map(\.actions.count).reduce(0, +) }
        scene.tick(by: 300_000)
        scene.thread.post(.announceContainers([announcement]))
        scene.wake()
        #expect(copies < 1000)
        for _ in 0..<200 { scene.wake() }
        #expect(copies == 4000)
    }
}
