// SPDX-License-Identifier: Apache-2.0
import TestSupport
import Testing
import Topology
import Wire

@testable import Agent

/// Tenants' shares of flows and log lines. Datapath port 1 is acme's machine, 3 is beta's.
@Suite struct ShareTests {
    private func scene(acme limits: String) throws -> Scene {
        let rules = (1...50).map { "{ id: r\($0), action: log }" }.joined(separator: ", ")
        func tenant(_ number: Int) -> String {
            let ports =
                "one: { host: h1, interface: tap\(number), inbound: c }, two: { host: h1, interface: vnet\(number) }"
            return "chains: { c: [\(rules)] }, bridges: { b: { ports: { \(ports) } } }"
        }
        return Scene(
            try draw(
                """
                hosts: { h1: { address: 192.0.2.1 } }
                tenants: { acme: { limits: \(limits), \(tenant(1)) }, beta: { \(tenant(2)) } }
                """))
    }

    /// Sends frames that need a flow each.
    private func send(_ count: UInt64, port: UInt32, in scene: Scene) {
        for number in 0..<count {
            let frame = Frame.ethernet(
                from: MACAddress(bits: 0x0e01), to: MACAddress(bits: 0x0e00_0000 + number), type: 0x0900,
                payload: [UInt8](repeating: 0, count: 46))
            scene.send(frame, port: port)
        }
    }

    @Test func `a tenant over its share of flows is forwarded without them, and others keep theirs`() throws {
        let scene = try scene(acme: "{ flows: 10 }")
        send(30, port: 1, in: scene)
        send(30, port: 3, in: scene)
        #expect(scene.thread.flows.count(ofPort: 1) == 10 && scene.thread.flows.count(ofPort: 3) == 30)
        #expect(scene.thread.counters.overFlowShare == 20)
        #expect(scene.datapath.sent.count { !$0.actions.isEmpty } == 60)
        scene.advance(2 * AgentLimits.idleNanoseconds)
        #expect(scene.thread.flows.count(ofPort: 1) == 0)
        send(30, port: 1, in: scene)
        #expect(scene.thread.flows.count(ofPort: 1) == 10, "flows that ended make room")
    }

    @Test func `all rules of a tenant share its log lines`() throws {
        let scene = try scene(acme: "{ logLines: 5 }")
        send(1, port: 1, in: scene)
        #expect(scene.thread.counters.logged == 1 && scene.thread.counters.overLogShare == 49)
        send(1, port: 3, in: scene)
        #expect(scene.thread.counters.logged == 51)
    }
}
