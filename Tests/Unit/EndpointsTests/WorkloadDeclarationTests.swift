// SPDX-License-Identifier: Apache-2.0
import Endpoints
import Fields
import HostStack
import Machines
import Reachability
import Store
import TestSupport
import Testing
import Topology
import Wire

@testable import Hypervisors

private let network = """
    hosts: { h1: { address: 192.0.2.1 }, h2: { address: 192.0.2.2 } }
    tenants:
      shop:
        securityGroups: { web: { in: [{ protocol: tcp, port: 80 }] }, ssh: { in: [{ protocol: tcp, port: 22, group: web }] } }
        chains: { quiet: [{ protocol: udp, action: drop }] }
        bridges:
          lan: { subnet: 10.0.0.0/16, hostBridge: vmbr10, ports: { box: { address: 10.0.0.9, userData: secret } } }
    """

/// A container or a guest.
private struct Workload {
    var name: String
    var host: String
    var isGuest = false
    /// The groups that its runtime asks for.
    var security: Set<String> = []

    static let all = [
        Workload(name: "web", host: "h1"), Workload(name: "web-2", host: "h2", security: ["ssh"]),
        Workload(name: "crm", host: "h1", isGuest: true), Workload(name: "wiki", host: "h2", isGuest: true),
    ]

    private var plugged: PluggedNIC {
        let nic = GuestNIC(
            .libvirt, id: name, name: name, mac: Port.derivedMAC(of: name), bridge: "vmbr10", interfaces: [])
        return PluggedNIC(member: BridgeMember(bridge: "vmbr10", name: "tap-\(name)", index: 1), nic: nic)
    }

    func restart(at site: Site) async throws {
        try await stop(at: site)
        try await site.edit(for: nil) { edit in
            let bridge = DevicePath(tenant: "shop", name: "lan")
            if isGuest { return try GuestPorts(host: host).perform(.connect(plugged, bridge), in: &edit) }
            var request = InterfaceRequest.blank
            request.bridge = "\(bridge)"
            request.name = name
            request.owner = "cni"
            request.keep = 60
            request.security = security
            _ = try edit.connect(HostInterface(host: host, interface: "sv-\(name)"), request) { _ in true }
        }
    }

    func stop(at site: Site) async throws {
        let place = HostInterface(host: host, interface: isGuest ? plugged.relay.boundName : "sv-\(name)")
        try await site.edit(for: nil) { _ = $0.release(place) }
    }
}

extension Site {
    fileprivate func edit(
        _ action: String, _ kind: String, _ name: String, _ rest: Value, as role: AccessRole = .operator
    ) async -> Answer {
        let edit = rest.merging(["action": .string(action), "kind": .string(kind), "name": .string(name)])
        return await client(role).call("POST", "/v1/edits?impact=false", ["edits": [edit]])
    }

    fileprivate var reach: [Opening] { ReachAnswer(from: .anything, to: .anything, in: topology).items }
}

struct WorkloadDeclarationTests {
    private static let settings: [(key: String, values: [Value])] = [
        ("security", ["web", "ssh", ["web", "ssh"], .null]), ("inbound", ["quiet", .null]),
        ("outbound", ["quiet", .null]),
        ("enabled", [true, false]), ("aliases", ["shop", .null]),
    ]

    private func change(_ site: Site, _ random: inout some RandomNumberGenerator) async throws {
        let workload = try #require(Workload.all.randomElement(using: &random))
        let (key, values) = try #require(Self.settings.randomElement(using: &random))
        let value = try #require(values.randomElement(using: &random))
        let name = try #require([workload.name, "w*", "*"].randomElement(using: &random))
        switch Int.random(in: 0..<12, using: &random) {
        case 0, 1, 2: try await workload.restart(at: site)
        case 3: try await workload.stop(at: site)
        case 4, 5, 6:
            let answer = await site.edit("set", "port", workload.name, ["fields": [key: value]])
            #expect([200, 404].contains(answer.status), "\(answer.text)")
            // The port has what the user asked for, whatever the patterns say.
            if answer.status == 200, key == "security" {
                let port = try site.topology.port(named: workload.name, of: nil)
                #expect(port.security == Set(value.items.compactMap(\.text)))
            }
        case 7, 8:
            let answer = await site.edit("set", "bridge", "lan", ["fields": ["workloads.\(name).\(key)": value]])
            #expect(answer.status == 200, "\(answer.text)")
        case 9: _ = await site.edit("remove", "bridge", "lan", ["list": "workloads", "items": [.string(name)]])
        case 10:
            let rule: Value = [
                "outPort": .string("lan/\(workload.name)"), "protocol": "tcp", "port": "80", "action": "drop",
            ]
            _ = await site.edit("add", "chain", "quiet", ["list": "rules", "items": [rule]])
        default:
            let claim = Value.string("\(workload.name) cannot reach box udp 7 ipv6")
            _ = await site.edit("add", "tenant", "shop", ["list": "expect", "items": [claim]])
        }
    }

    @Test(arguments: 1...6)
    func `an export gives a new cluster the same reach`(seed: UInt64) async throws {
        var random = SeededRandom(seed: seed)
        try await Site.with(network) { site in
            for _ in 0..<60 { try await change(site, &random) }
            let export = await site.client(.operator).call("GET", "/v1/export").text
            // Running workloads stay as they are, so that history would show.
            for workload in Workload.all where (try? site.topology.port(named: workload.name, of: nil))?.host == nil {
                try await workload.restart(at: site)
            }
            try await Site.with(export) { copy in
                for workload in Workload.all { try await workload.restart(at: copy) }
                #expect(copy.reach == site.reach, "\(export)")
                #expect(!copy.reach.isEmpty || export.contains("enabled: false"))
            }
        }
    }

    @Test func `a tenant can't move or escape a declared rate limit`() async throws {
        try await Site.with(network) { site in
            #expect(
                await site.edit("set", "bridge", "lan", ["fields": ["workloads.web.qos.egress": "1M"]]).status == 200)
            try await Workload.all[0].restart(at: site)
            let tenant = AccessRole.tenant("shop")
            for fields: Value in [["workloads": .null], ["workloads": ["other": ["qos": ["egress": "1M"]]]]] {
                #expect(await site.edit("set", "bridge", "lan", ["fields": fields], as: tenant).status == 403)
            }
            #expect(await site.edit("set", "port", "web", ["fields": ["security": "web"]], as: tenant).status == 200)
            #expect(try site.topology.port(named: "web", of: nil).quality.egress?.kilobits == 1000)
        }
    }

    @Test func `a merge adds to a declaration, and a port doesn't conflict with its own`() async throws {
        try await Site.with(network) { site in
            try await Workload.all[0].restart(at: site)
            let moved = await site.edit("set", "port", "web", ["fields": ["address": "10.0.0.77"]])
            #expect(moved.text.contains("restart the container"))
            let fragment = "tenants: { shop: { bridges: { lan: { workloads: { web: { security: web } } } } } }"
            #expect(await site.client(.operator).send("POST", "/v1/apply?merge=true", fragment).status == 200)
            let declaration = site.topology.bridges[DevicePath(tenant: "shop", name: "lan")]?.workloads.first
            #expect(declaration?.security == ["web"] && declaration?.addresses?.count == 1)
            let unbound = await site.client(.operator).call(
                "PATCH", "/v1/ports/shop/lan/web", ["host": .null, "interface": .null])
            #expect(unbound.status == 200, "\(unbound.text)")
        }
    }

    @Test func `an edit that deletes a group names the group's users`() async throws {
        try await Site.with(network) { site in
            #expect(await site.edit("delete", "security-group", "shop/web", [:]).text.contains("is still used by"))
        }
    }

    @Test func `settings from before declarations move into one`() async throws {
        try await Site.with(network) { site in
            try await Workload.all[2].restart(at: site)
            var port = try site.topology.port(named: "crm", of: nil)
            port.security = ["ssh"]
            try await site.edit(for: nil) { [port] in $0.put(port) }
            try await site.edit(for: nil) { [port] in try GuestPorts(host: "h1").perform(.declare(port.path), in: &$0) }
            #expect(site.topology.ports[port.path]?.security == ["ssh"])
            #expect(await site.client(.operator).call("GET", "/v1/export").text.contains("{ security: [ssh] }"))
        }
    }

    @Test func `a viewer's diff shows changes, but confirms no secret`() async throws {
        try await Site.with(network) { site in
            let tenant = "tenants:" + network.split(separator: "tenants:")[1]
            func diff(_ text: String) async -> Site.Answer {
                await site.client(.viewer).send("POST", "/v1/apply?dryRun=true", text)
            }
            let (right, wrong) = (await diff(tenant), await diff(tenant.replacing("secret", with: "guess")))
            #expect(right.status == 200 && right.text == wrong.text)
            #expect(await diff(tenant.replacing("port: 80", with: "port: 81")).json["items"]?.items.count == 1)
            #expect(await diff(tenant.replacing("10.0.0.9", with: "10.0.0.8")).json["items"]?.items.count == 1)
            #expect(await site.client(.viewer).apply(tenant).status == 403)
        }
    }

    @Test func `an instance that Incus can't load isn't taken for deleted`() throws {
        var inventory = GuestInventory()
        inventory.add(instances: [["name": "broken", "status": "Error", "config": .null]], of: .incus, on: "")
        #expect(inventory.complete.isEmpty && inventory.failures[.incus]?.contains("broken") == true)
    }
}
