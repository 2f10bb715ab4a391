// SPDX-License-Identifier: Apache-2.0
import Endpoints
import Fields
import Foundation
import Manifest
import Store
import TestSupport
import Testing
import Topology
import Wire

@Suite struct HistoryTests {
    private static func manifest(port: Int = 80, password: String = "first-secret") -> String {
        """
        hosts: { h1: { address: 192.0.2.1 } }
        tenants:
          acme:
            securityGroups: { web: { in: [{ protocol: tcp, port: \(port) }] } }
            bridges: { b: { ports: { vm: { address: 10.0.1.11/24, security: web } } } }
            routers:
              r:
                bgp: { as: 65001 }
                ports: { up: { host: h1, interface: eth1, address: 198.51.100.2/30, peers: [{ address: 198.51.100.1, as: 65002, password: \(password) }] } }
        """
    }

    @Test func `undoing random changes in reverse gives the first export`() async throws {
        try await Site.with(Neighborhood.manifest) { site in
            var generator = RequestGenerator(
                seed: SeededRandom.seed, tenant: "acme", scene: site.topology, addresses: Neighborhood.given,
                macs: Neighborhood.foreignMACs)
            let client = site.client(.operator)
            for _ in 0..<RequestSearchTests.requests / 200 {
                var steps: [(revision: UInt64, export: String, request: String)] = []
                while steps.count < 12 {
                    let before = site.topology
                    let request = generator.next(in: before)
                    _ = await client.send(request.method, request.path, request.body)
                    if site.topology.revision != before.revision {
                        steps.append((site.topology.revision, ManifestWriter.write(before), request.description))
                    }
                }
                for step in steps.reversed() {
                    let answer = await client.call("POST", "/v1/history/\(step.revision)/undo?force=true")
                    let story = "SELVAGE_SEED=\(SeededRandom.seed): \(answer.text)\n\(step.request.prefix(600))"
                    try #require(answer.status == 200, "\(story)")
                    let differences = ManifestWriter.write(site.topology).split(separator: "\n").difference(
                        from: step.export.split(separator: "\n"))
                    try #require(differences.isEmpty, "\(story)")
                }
            }
        }
    }

    @Test func `an undo collides with a later change of its object, but not with a move`() async throws {
        try await Site.with(Self.manifest()) { site in
            let client = site.client(.operator)
            _ = await site.apply(Self.manifest(port: 81))
            let first = site.topology.revision
            _ = await site.apply(Self.manifest(port: 82))
            let refusal = await client.call("POST", "/v1/history/\(first)/undo")
            #expect(refusal.status == 409 && refusal.text.contains("last at revision \(site.topology.revision)"))

            await client.call("PATCH", "/v1/ports/acme/b/vm", ["enabled": false])
            let disabled = site.topology.revision
            await client.call("PATCH", "/v1/ports/acme/b/vm", ["host": "h1", "interface": "tap1"])
            #expect(await site.client(.viewer).call("POST", "/v1/history/\(disabled)/undo").status == 403)
            #expect(await client.call("POST", "/v1/history/\(disabled)/undo").status == 200)
            let port = try site.topology.port(named: "vm", of: nil)
            #expect(port.isEnabled && port.interface == "tap1")
        }
    }

    @Test func `secrets are named and restored, but never shown`() async throws {
        try await Site.with(Self.manifest()) { site in
            let client = site.client(.operator)
            _ = await site.apply(Self.manifest(password: "second-secret"))
            for answer in [
                await client.call("POST", "/v1/history/\(site.topology.revision)/undo"),
                await client.call("GET", "/v1/history"),
            ] {
                #expect(answer.text.contains("secret: password") && !answer.text.contains("-secret"))
            }
            #expect(ManifestWriter.write(site.topology).contains("first-secret"))
        }
    }

    @Test func `a trial is confirmed or taken back, never both`() async throws {
        try await Site.with(Self.manifest()) { site in
            let client = site.client(.operator)
            for (port, isConfirmed) in [(81, false), (82, true)] {
                _ = await client.send("POST", "/v1/apply?confirm=60", Self.manifest(port: port))
                let revision = site.topology.revision
                let trial = try #require(site.replica.state.trials[revision])
                let path = "/v1/history/\(revision)/confirm"
                #expect(await site.client(.tenant("acme")).call("POST", path).status == 404)
                if isConfirmed { #expect(await client.call("POST", path).status == 200) }
                try await site.takeBack(revision, trial)
                #expect(await client.call("POST", path).status == 404)
                #expect(ManifestWriter.write(site.topology).contains("\(port)") == isConfirmed)
            }
        }
    }

    @Test func `a tenant's guess of a BGP password gets 403, also if it is right`() async throws {
        try await Site.with(Self.manifest()) { site in
            let acme = site.client(.tenant("acme"))
            let export = await acme.call("GET", "/v1/export").text
            for (guess, status) in [("first-secret", 403), ("wrong", 403), ("hidden", 200)] {
                let peer: Value = ["address": "198.51.100.1", "as": .integer(65002), "password": .string(guess)]
                #expect(await acme.call("PATCH", "/v1/ports/acme/r/up", ["peers": [peer]]).status == status)
                #expect(await acme.apply(export.replacing("hidden", with: guess)).status == status)
            }
        }
    }
}
