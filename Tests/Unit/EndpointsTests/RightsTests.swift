// SPDX-License-Identifier: Apache-2.0
import Fields
import Store
import Testing
import Topology

/// The rights of roles, by field and verb.
@Suite struct RightsTests {
    private enum Verb: CaseIterable { case put, patch, transaction }

    /// An object of the ``Neighborhood``, a valid change of it, and whether its tenant may make that.
    private static let changes: [(object: String, patch: String, isTenants: Bool)] = [
        ("hosts/h1", #"{"rate": "10G"}"#, false),
        ("zones/default", #"{"mtu": 9000}"#, false),
        ("tenant-defaults/default", #"{"limits": {"ports": 9}}"#, false),
        ("cluster-settings/default", #"{"restrictWorkers": true}"#, false),
        ("bridges/acme/web", #"{"enabled": false, "dns": {"ttl": 5}}"#, true),
        ("bridges/acme/web", #"{"dns": {"forward": "198.51.100.53"}}"#, false),
        ("bridges/acme/web", #"{"qos": {"egress": "10M"}}"#, false),
        ("bridges/acme/web", #"{"novaMetadata": true}"#, false),
        ("bridges/acme/web", #"{"hostBridge": "vmbr99"}"#, false),
        ("bridges/acme/web", #"{"guestRetention": 5}"#, false),
        ("chains/acme/web", #"{"rules": []}"#, true),
        ("port-groups/acme/all", #"{"stateful": true}"#, true),
        ("address-groups/acme/office", #"{"addresses": []}"#, true),
        ("security-groups/acme/open", #"{"in": []}"#, true),
        ("pools/acme/www", #"{"algorithm": "maglev"}"#, true),
        // Machines
        (
            "ports/acme/web/vm2", #"{"addresses": ["10.0.1.99/24"], "mac": "02:00:00:00:0a:99", "security": ["open"]}"#,
            true
        ),
        ("ports/acme/web/vm2", #"{"host": null, "interface": null}"#, true),
        ("ports/acme/web/vm2", #"{"interface": "other"}"#, false),
        ("ports/acme/web/vm2", #"{"host": "veiled-host"}"#, false),
        ("ports/acme/web/vm1", #"{"qos": null}"#, false),
        ("ports/acme/web/vm2", #"{"owner": "cni"}"#, false),
        ("ports/acme/web/vm2", #"{"uuid": "7f7e8a30-1111-4222-8333-000000000001"}"#, false),
        ("ports/acme/web/vm2", #"{"owner": "incus", "guest": {"id": "other", "host": "h1"}}"#, false),
        ("ports/acme/web/vm2", #"{"keep": 5}"#, false),
        ("ports/acme/web/vm2", #"{"dnsProxy": ["192.0.2.53"]}"#, false),
        ("ports/acme/web/vm2", #"{"hostRoutes": ["10.96.0.0/12"]}"#, false),
        ("ports/acme/web/vm2", #"{"scheduledOn": "h1"}"#, false),
        ("ports/acme/web/vm2", #"{"next": {"host": "veiled-host", "interface": "a2"}}"#, false),
        ("ports/acme/web/vm2", #"{"published": [{"protocol": "tcp", "port": 22, "target": 22}]}"#, false),
        ("ports/acme/web/vm3", #"{"services": null}"#, false),
        // Cables
        ("ports/acme/web/spare", #"{"vlan": 200}"#, true),
        ("ports/acme/floor/gw", #"{"vlan": 200}"#, true),
        ("ports/acme/floor/desk", #"{"vlan": 200}"#, false),
        ("ports/acme/floor/wall", #"{"trunk": {"vlans": [200]}}"#, false),
        ("ports/acme/floor/wall", #"{"trunk": {"native": 100}}"#, false),
        ("ports/acme/floor/wall", #"{"segment": "lan", "preference": 5}"#, false),
        ("ports/acme/web/spare", #"{"host": "h1", "vxlan": {"vni": 5, "udp": 8472, "vteps": "198.51.100.7"}}"#, false),
        ("ports/acme/web/vm2", #"{"services": [{"through": ["floor/wall"], "vlan": 100}]}"#, true),
        ("ports/acme/web/vm2", #"{"services": [{"through": ["floor/wall"], "vlan": 200}]}"#, false),
        ("ports/acme/web/vm2", #"{"services": [{"through": ["floor/wall"]}]}"#, false),
        // Links to others
        ("ports/acme/gw/provider-outside", #"{"enabled": false, "inbound": "web"}"#, true),
        ("ports/acme/gw/provider-outside", #"{"addresses": ["203.0.113.99/24", "2001:db8::11/64"]}"#, false),
        ("ports/acme/gw/provider-outside", #"{"addresses": ["203.0.113.11/16", "2001:db8::11/64"]}"#, false),
        ("ports/acme/gw/provider-outside", #"{"mac": "02:00:00:00:00:01"}"#, false),
        ("ports/acme/gw/provider-outside", #"{"granted": ["203.0.113.0/24"]}"#, false),
        ("ports/acme/gw/provider-outside", #"{"dhcpRelay": ["10.0.1.11"]}"#, false),
        ("ports/acme/gw/web", #"{"addresses": ["10.0.1.254/24"]}"#, true),
        ("routers/acme/gw", #"{"floating": [{"address": "203.0.113.21", "target": "10.0.1.12"}]}"#, true),
        ("routers/acme/gw", #"{"floating": [{"address": "203.0.113.33", "target": "10.0.1.12"}]}"#, true),
        ("routers/acme/gw", #"{"floating": [{"address": "203.0.113.1", "target": "10.0.1.12"}]}"#, false),
        (
            "routers/acme/gw",
            #"{"floating": [{"address": "8.8.8.8", "target": "10.0.1.12", "port": "provider-edge"}]}"#, false
        ),
        ("routers/acme/gw", #"{"vips": [{"address": "203.0.113.11", "ports": ["80"], "pool": "www"}]}"#, true),
        ("routers/acme/gw", #"{"vips": [{"address": "203.0.113.99", "ports": ["80"], "pool": "www"}]}"#, false),
        (
            "routers/acme/gw", #"{"nat": [{"match": {"destination": "203.0.113.99"}, "action": "dnat 10.0.1.11"}]}"#,
            false
        ),
        ("routers/acme/gw", #"{"nat": [{"match": {"destination": "2001:db8::1"}, "action": "dnat fd00::1"}]}"#, false),
        ("routers/acme/gw", #"{"nat": [{"action": "snat 8.8.8.8"}]}"#, false),
        ("routers/acme/gw", #"{"nat": [{"match": {"outPort": "gw/web"}, "action": "snat 8.8.8.8"}]}"#, true),
        ("routers/acme/gw", #"{"bgp": {"as": 65001}}"#, false),
        // The hosts' own networks
        ("routers/acme/gw", #"{"outside": "hosts"}"#, false),
        ("routers/acme/way", #"{"reach": [{"to": "0.0.0.0/0"}]}"#, false),
        ("routers/acme/way", #"{"publish": [{"port": "22", "to": "web/vm1"}]}"#, false),
        ("routers/acme/way", #"{"providerAddresses": [{"network": "198.51.100.0/28", "host": "h1"}]}"#, false),
        ("routers/acme/way", #"{"outside": "none", "reach": null, "publish": null}"#, true),
        ("ports/acme/web/spare", #"{"card": "eth0"}"#, false),
        ("ports/acme/web/vm2", #"{"container": "other"}"#, false),
        ("ports/acme/web/vm2", #"{"aliases": ["db"], "sshKeys": ["ssh-ed25519 AAAA"], "userData": "text"}"#, true),
        (
            "routers/acme/way", #"{"hostBgp": {"as": "65001", "peers": [{"address": "192.0.2.254", "as": "65000"}]}}"#,
            false
        ),
        ("vip-objects/acme/inner", #"{"port": 22}"#, true),
        ("vip-objects/acme/inner", #"{"publish": true}"#, false),
        ("vip-objects/acme/outer", #"{"port": 22}"#, false),
        ("vip-objects/acme/outer", #"{"clients": null}"#, false),
        ("vip-objects/acme/outer", #"{"announce": true}"#, false),
        ("vip-objects/acme/outer", #"{"healthPort": 22}"#, false),
        // Owners and Kubernetes
        ("pools/acme/www", #"{"owner": "kubernetes"}"#, false),
        ("pools/acme/www", #"{"origin": "service:default/web"}"#, false),
        ("kubernetes-clusters/acme/default", #"{"kubernetes": {"hostPorts": ["22"]}}"#, false),
        ("bridges/acme/pods", #"{"subnets": ["fd00:244::/64"]}"#, false),
        // Mirrors
        ("mirrors/acme/own", #"{"enabled": false}"#, true),
        ("mirrors/acme/own", #"{"to": "provider/sec/ids"}"#, false),
        ("mirrors/acme/own", #"{"to": "floor/wall"}"#, false),
        ("mirrors/acme/audit", #"{"enabled": false}"#, false),
        ("mirrors/acme/audit", #"{"to": "web/tap"}"#, false),
        ("mirrors/acme/records", #"{"enabled": false}"#, true),
        ("mirrors/acme/records", #"{"sample": 1}"#, false),
    ]

    /// An object, and whether its tenant may delete it with its dependents.
    private static let deletions = [
        ("hosts/veiled-host", false), ("tenant-defaults/default", false), ("chains/acme/web", true),
        ("ports/acme/web/vm2", true), ("bridges/acme/floor", true), ("mirrors/acme/own", true),
        ("mirrors/acme/audit", false), ("mirrors/acme/records", false), ("ports/acme/gw/provider-edge", false),
        ("routers/acme/gw", false), ("kubernetes-clusters/acme/default", false),
    ]

    /// Roles with the status that they get; `nil` for the object's tenant.
    private static let roles: [(role: AccessRole?, status: Int?)] = [
        (nil, 401), (.viewer, 403), (.tenant("veiled-beta"), 403), (.tenant("acme"), nil), (.operator, 200),
    ]

    private static func key(_ object: String) throws -> ObjectKey {
        let parts = object.split(separator: "/", maxSplits: 1).map(String.init)
        return try #require(ObjectKind.all.first { $0.plural == parts[0] }.flatMap { ObjectKey($0, parts[1]) })
    }

    /// Sends a request in each role, and draws the scene again after each change.
    private func check(
        _ site: Site, _ note: String, isTenants: Bool, except: AccessRole = .tenant(""),
        _ send: (Client) async throws -> Site.Answer
    ) async throws {
        let scene = site.topology
        for (role, status) in Self.roles where role != except {
            let before = site.topology.revision
            let answer = try await send(site.client(role))
            let expected = status ?? (isTenants ? 200 : 403)
            #expect(answer.status == expected, "\(role.map { "\($0)" } ?? "nobody"): \(note): \(answer.text)")
            #expect((site.topology.revision != before) == (answer.status == 200), "\(note)")
            if site.topology.revision != before { try await site.restore(scene) }
        }
    }

    @Test(arguments: Verb.allCases)
    private func `each role changes the fields that the manual gives it`(_ verb: Verb) async throws {
        try await Site.with(Neighborhood.manifest) { site in
            for (object, text, isTenants) in Self.changes {
                let (key, patch) = (try Self.key(object), try json(text))
                let whole = try #require(site.topology[key]).value(patchedBy: patch)
                let operation: Value = [
                    "kind": .string(key.kind.name), "name": .string(key.name), "action": "put",
                    key.kind.identifier: whole,
                ]
                try await check(site, "\(object) \(text)", isTenants: isTenants) { client in
                    switch verb {
                    case .put: await client.call("PUT", "/v1/\(object)", whole)
                    case .patch: await client.call("PATCH", "/v1/\(object)", patch)
                    case .transaction: await client.call("POST", "/v1/transactions", ["operations": [operation]])
                    }
                }
            }
        }
    }

    @Test func `each role deletes the objects that the manual gives it`() async throws {
        try await Site.with(Neighborhood.manifest) { site in
            for (object, isTenants) in Self.deletions {
                let key = try Self.key(object)
                let operation: Value = [
                    "kind": .string(key.kind.name), "name": .string(key.name), "action": "delete", "cascade": true,
                ]
                try await check(site, object, isTenants: isTenants) {
                    await $0.call("DELETE", "/v1/\(object)?cascade=true")
                }
                try await check(site, object, isTenants: isTenants) {
                    await $0.call("POST", "/v1/transactions", ["operations": [operation]])
                }
            }
        }
    }

    @Test func `a manifest has the same rights, and a tenant can apply its own export`() async throws {
        try await Site.with(Neighborhood.manifest) { site in
            let acme = site.client(.tenant("acme"))
            let export = await acme.call("GET", "/v1/export").text
            let unchanged = await acme.apply(export)
            #expect(unchanged.status == 200 && unchanged.json["items"] == [], "\(unchanged.text)")
            let edits = [
                ("10.0.1.12/24", "10.0.1.99/24", true), ("203.0.113.11/24", "203.0.113.99/24", false),
                ("203.0.113.21", "203.0.113.99", false), ("203.0.113.21", "203.0.113.33", true),
                ("native: none", "native: 100", false), ("provider/sec/ids", "acme/web/tap", false),
            ]
            for (old, new, isTenants) in edits {
                // For another tenant, the devices that the links lead to don't exist.
                try await check(site, new, isTenants: isTenants, except: .tenant("veiled-beta")) {
                    await $0.apply(export.replacing(old, with: new))
                }
            }
        }
    }

    @Test func `the table has every field that is declared as an operator's`() {
        func reserved(_ keys: [Key]) -> [String] {
            keys.written(in: .api).flatMap { $0.access == .tenants ? reserved($0.inner) : [$0.apiName] }
        }
        let tried = Self.changes.filter { !$0.isTenants }.map(\.patch).joined()
        let missing = ObjectKind.all.flatMap { reserved($0.type.keys) }.filter { !tried.contains("\"\($0)\"") }
        // These need a router with `bgp` and an uplink. The search for crossings sends them.
        // Requests can't change `workload` at all.
        #expect(Set(missing) == ["snippet", "daemon", "workload"])
    }
}
