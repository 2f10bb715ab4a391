// SPDX-License-Identifier: Apache-2.0
import Answers
import Endpoints
import Fields
import Manifest
import Store
import TestSupport
import Testing
import Topology
import Wire

@testable import API

@Suite struct OverviewTests {
    private static let manifest = """
        hosts: { h1: { address: 192.0.2.1 }, h2: { address: 192.0.2.2 } }
        tenants:
          acme:
            bridges:
              few:
                ports:
                  a: { address: 10.0.1.110/24, host: h1, interface: a }
                  b: { address: [10.0.1.11/24, "fd00::b/64"], mac: "0e:00:00:00:0a:0b", host: h1, interface: b }
              many: { ports: [p1, p2, p3, p4, p5, p6, p7] }
          other: { bridges: { web: { ports: { vm: { address: 10.0.1.11/24, host: h2, interface: c } } } } }
        """

    /// Host h1 lacks an interface and has three alarms; h2 is silent.
    private var states: HostStates {
        let status = StatusAnswer(
            host: "h1", revision: 1, datapath: "kernel", processID: 1, uptimeSeconds: 1,
            ports: [.init(port: "acme/few/b", interface: "b", isBound: false, problem: "b is in bond0")],
            problems: ["full: make room"],
            alarms: [
                .init(kind: "disk", subject: "", cause: "full", remedy: "make room"),
                .init(kind: "pool", subject: "acme/gw http", cause: "no member", remedy: ""),
                .init(
                    kind: "expectation", subject: "expectation \"a reaches acme\" of other", cause: "broken", remedy: ""
                ),
            ])
        return HostStates(["h1": HostSummary(status, [], [])], silent: ["h2"])
    }

    @Test func `tenants learn only of their own problems`() throws {
        let topology = try draw(Self.manifest)
        func causes(_ viewer: String?) -> [String] {
            OverviewAnswer(states, in: topology, for: viewer).problems.map(\.cause)
        }
        #expect(
            causes(nil) == [
                "the node on h2 isn't responding", "full", "no member", "broken",
                "acme/few/b is not bound: b is in bond0",
            ])
        #expect(causes("acme") == ["no member", "acme/few/b is not bound: its host can't use its interface"])
        #expect(causes("other") == ["a host that runs your workloads isn't responding", "broken"])
        #expect(OverviewAnswer(states, in: topology, for: "acme").hosts.isEmpty)
    }

    @Test func `the map lists few ports and counts many, the worst first`() async throws {
        try await Site.with(Self.manifest) { site in
            let devices = MapAnswer(site.replica.state, of: nil, PortFacts(hosts: states)).devices
            #expect(devices.map(\.machines.count) == [2, 0, 1])
            #expect(
                devices.map { $0.states.map { "\($0.count) \($0.state)" } } == [
                    ["1 down", "1 up"], ["7 unbound"], ["1 unknown"],
                ])
        }
    }

    @Test(arguments: ["10.0.1.11", "FD00:0::B", "0E-00-00-00-0A-0B", "00:0a:0b", "FEW/B", "b"])
    func `a search puts the exact match first, in any spelling`(text: String) throws {
        let found = ObjectSearch(text, in: try draw(Self.manifest), PortFacts()).rows(of: "acme", device: nil, limit: 1)
        #expect(found.items.map(\.name) == ["acme/few/b"])
    }

    @Test func `a series spreads packets over their time and loses none`() {
        var series = TrafficSeries()
        series.add(Amount(packets: 101, bytes: 1001), isDropped: false, ages: 7_000_000_000...16_999_999_999)
        series.add(Amount(packets: 1, bytes: 60), isDropped: true, ages: 0...0)
        series.add(Amount(packets: 5, bytes: 300), isDropped: true, ages: 300_000_000_000...305_000_000_000)
        #expect(series.passed.suffix(3).map(\.packets) == [0, 71, 30])
        #expect(series.dropped.reduce(Amount(), +) == Amount(packets: 1, bytes: 60))
    }

    @Test func `an edited export doesn't overwrite a later change`() async throws {
        try await Site.with(Self.manifest) { site in
            let client = site.client(.operator)
            let export = await client.call("GET", "/v1/export?tenant=acme").text
            let path = "/v1/apply?base=" + ExportBase.name(of: export, tenant: "acme")
            await client.call("PUT", "/v1/bridges/other/new", [:])
            #expect(await client.send("POST", path, export).status == 200)
            #expect(await client.send("POST", path, Self.manifest).status == 422)
            #expect(await client.send("POST", "/v1/apply?base=new", export).status == 422)
            await client.call("PUT", "/v1/bridges/acme/new", [:])
            #expect(await client.send("POST", path, export).status == 409)
        }
    }
}
