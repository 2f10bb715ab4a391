// SPDX-License-Identifier: Apache-2.0
import Fields
import FoundationEssentials
import Manifest
import Store
import TLS
import TestSupport
import Testing
import Topology
import Wire

/// The rule: whatever a tenant's key sends changes no object and no verdict of another tenant or of the operator, beyond
/// what the operator has linked, and no answer tells about them.
@Suite struct RequestSearchTests {
    /// Requests of one search. `SELVAGE_REQUESTS` sets another number.
    static let requests = ProcessInfo.processInfo.environment["SELVAGE_REQUESTS"].flatMap { Int($0) } ?? scaled(4000)
    /// Changes after which the scene is drawn again, since the tenant loses its cables and machines over time.
    private static let changesPerScene = 8

    @Test func `no request of a tenant crosses to another tenant or the operator`() async throws {
        try await Site.with(Neighborhood.manifest) { site in
            let scene = site.topology
            let oracle = try Oracle(scene)
            let own = ["10.0.1.11", "10.0.1.1", "10.0.2.7", "100.64.0.1"].compactMap { IPAddress($0) }
            var generator = RequestGenerator(
                seed: SeededRandom.seed, tenant: "acme", scene: scene,
                addresses: Neighborhood.given + Neighborhood.foreign + own, macs: Neighborhood.foreignMACs)
            let acme = site.client(.tenant("acme"))
            var history: [RequestGenerator.Request] = []
            var changes = 0
            for number in 1...Self.requests {
                let before = site.topology
                let request = generator.next(in: before)
                let answer = await acme.send(request.method, request.path, request.body)
                var crossing = await Self.disclosure(by: answer, to: request, after: history, acme)
                if site.topology.revision != before.revision {
                    history.append(request)
                    changes += 1
                    crossing = crossing ?? (answer.status < 300 ? nil : "a refusal changed something")
                    crossing = crossing ?? oracle.crossing(in: site.topology)
                }
                if let crossing {
                    let steps = history.map(\.description).joined(separator: "\n")
                    Issue.record(
                        "SELVAGE_SEED=\(SeededRandom.seed), request \(number): \(crossing)\n\(request)\nchanges:\n\(steps)"
                    )
                    return
                }
                guard history.count == Self.changesPerScene else { continue }
                try await Self.lookAround(acme, site, after: history)
                try await site.restore(scene)
                history = []
            }
            #expect(changes > Self.requests / 12, "too few requests are valid to search anything")
        }
    }

    /// Asks what there is, what can be reached, what was changed, and what an undo would do.
    private static func lookAround(_ client: Client, _ site: Site, after history: [RequestGenerator.Request])
        async throws
    {
        let paths = [
            "reach", "reach?from=veiled-vm", "reach?to=veiled-beta/veiled-web", "reach?tenant=veiled-beta",
            "history?limit=1", "history/latest", "history?name=veiled-vm", "map", "map?tenant=veiled-beta",
            "search?limit=1000",
            "search?text=veiled-vm", "search?device=veiled-beta/veiled-web", "workloads", "workloads?host=h1",
            "workloads?group=open",
            "workloads?tenant=veiled-beta", "workloads?device=veiled-beta/veiled-web", "workloads?device=veiled-web",
        ]
        let undos = [site.topology.revision, site.replica.state.version(of: .host("h1"))?.created ?? 0].map {
            "history/\($0)/undo?dryRun=true"
        }
        for path in paths + undos {
            let request = RequestGenerator.Request(
                method: paths.contains(path) ? "GET" : "POST", path: "/v1/" + path, body: "")
            let answer = await client.send(request.method, request.path, "")
            let crossing = await disclosure(by: answer, to: request, after: history, client)
            try #require(crossing == nil, "SELVAGE_SEED=\(SeededRandom.seed), \(path)")
            let known = ManifestWriter.write(site.topology, tenant: "acme") + history.map(\.body).joined()
            let words = Set(answer.text.split { !$0.isHexDigit && !".:-".contains($0) }.map(String.init))
            // In a small network of the tenant's own, a free address may stand alone between those that it has named.
            let small = known.split { !$0.isHexDigit && !".:/".contains($0) }
                .compactMap { try? InterfaceAddress(parsing: String($0)).network }
                .filter { Int($0.family.width) - Int($0.length) <= 2 }
            let shown = ["203.0.113.5", "203.0.113.12", "203.0.113.22", "2001:db8::12"].filter { text in
                words.contains(text) && !known.contains(text)
                    && !small.contains { IPAddress(text).map($0.contains) == true }
            }
            try #require(shown.isEmpty, "SELVAGE_SEED=\(SeededRandom.seed), \(path): \(answer.text)\n\(history)")
        }
    }

    /// Describes what an answer tells about others: a name, or whether one exists.
    ///
    /// - Parameter history: earlier changes. Rules may store any name, and answers repeat it.
    private static func disclosure(
        by answer: Site.Answer, to request: RequestGenerator.Request, after history: [RequestGenerator.Request],
        _ client: Client
    ) async
        -> String?
    {
        let sent = request.description
        if answer.status >= 500 { return "status \(answer.status): \(answer.text)" }
        let known = sent + history.map(\.body).joined()
        let words = answer.text.split { !$0.isLetter && $0 != "-" }
        if let name = words.first(where: { $0.contains("veiled") && !known.contains($0) }) {
            return "the answer names \(name): \(answer.text)"
        }
        guard answer.status >= 400, sent.contains("veiled") else { return nil }
        // Validation accepts a name that the tenant has stored itself, by a rename or in a rule.
        let own = history.flatMap { $0.body.split { !$0.isLetter && $0 != "-" } }
        if own.contains(where: { $0.contains("veiled") && sent.contains($0) }) { return nil }
        // The same request about names that don't exist. They sort alike, so that both meet the same refusal first.
        func absent(_ text: String) -> String { text.replacing("veiled", with: "veilex") }
        let twin = await client.send(request.method, absent(request.path), absent(request.body))
        if twin.status == answer.status, absent(twin.text) == absent(answer.text) { return nil }
        return "the answer tells whether a name exists: \(answer.text)\nbut \(twin.text)"
    }
}

/// Compares a topology with the operator's scene, by its objects and by what happens to frames.
private struct Oracle {
    private let scene: Topology
    /// Frames of others that acme was given no say in, with what becomes of them in the scene.
    private var foreign: [(port: PortPath, frame: [UInt8], exits: [Probes.Exit], answers: [[UInt8]])] = []
    private let cable = HostInterface(host: "h1", interface: "eth2")
    private let machines: [Port]

    init(_ scene: Topology) throws {
        self.scene = scene
        machines = scene.ports.values.filter {
            $0.path.device.tenant == "acme" && $0.macOrigin == .configured && $0.host != nil
        }
        let probes = Probes(scene)
        let senders = [
            ("provider/outside/veiled-cable", ["203.0.113.200", "2001:db8::200"], Neighborhood.foreignMACs),
            (
                "veiled-beta/veiled-web/veiled-vm", ["10.0.1.11"],
                [Port.derivedMAC(of: "veiled-beta/veiled-gw/veiled-web")]
            ),
        ]
        for (name, sources, macs) in senders {
            let port = try #require(PortPath(name).flatMap { scene.ports[$0] })
            for address in Neighborhood.foreign {
                for frame in Probes.frames(from: port.mac, sources.compactMap { IPAddress($0) }, to: address, at: macs)
                {
                    let result = probes.send(frame, at: port.path)
                    foreign.append((port.path, frame, result.exits, result.answers))
                }
            }
        }
        #expect(foreign.contains { !$0.exits.isEmpty } && foreign.contains { !$0.answers.isEmpty })
        #expect(crossing(in: scene) == nil)
    }

    func crossing(in topology: Topology) -> String? {
        let probes = Probes(topology)
        for probe in foreign {
            let result = probes.send(probe.frame, at: probe.port)
            if result.exits == probe.exits, result.answers == probe.answers { continue }
            return "a frame from \(probe.port) has another verdict: \(hexadecimal(probe.frame))"
        }
        return changedObject(in: topology) ?? crossingAtCable(probes, topology) ?? crossingByMachines(probes, topology)
    }

    private func changedObject(in topology: Topology) -> String? {
        for key in Set(scene.keys + topology.keys).sorted() {
            var object = topology[key]
            // The scene was drawn again, with other tunnel keys.
            object?.assignedKey = scene[key]?.assignedKey ?? 0
            if key.tenant != "acme", object != scene[key] { return "\(key) has changed" }
            if let port = object?.as(Port.self), let binding = port.binding {
                // A tenant may rename its port, but the operator's settings and mirrors stay with the interface.
                guard let given = scene.port(at: binding), given.path.device.tenant == key.tenant,
                    given.quality == port.quality
                else { return "\(key) has another interface" }
                let isMirrored = { (port: Port) in
                    topology.mirrors.values.filter { $0.target.port?.device.tenant != $0.path.tenant }.map {
                        !$0.sources.isDisjoint(with: [port.path.localName, port.path.device.name])
                    }
                }
                if zip(isMirrored(given), isMirrored(port)).contains(where: { $0 && !$1 }) {
                    return "\(key) has left a mirror"
                }
            }
            if object?.as(Bridge.self)?.hostBridge != scene[key]?.as(Bridge.self)?.hostBridge {
                return "\(key) has another host bridge"
            }
            if let router = object?.as(Router.self), router.outside != .none {
                guard let given = scene[key]?.as(Router.self), given.outside == router.outside,
                    router.reach.allSatisfy(given.reach.contains),
                    router.providerRanges.allSatisfy(given.providerRanges.contains),
                    router.publications.allSatisfy(given.publications.contains)
                else { return "\(key) has more of the hosts than the operator gave it" }
            }
            if let target = scene[key]?.as(Mirror.self)?.target, target.port?.device.tenant != "acme",
                object?.as(Mirror.self)?.target != target
            {
                return "the operator's \(key) is gone"
            }
        }
        return nil
    }

    private func broadcasts(from mac: MACAddress) -> [(vlan: UInt16?, frame: [UInt8])] {
        let frame = Frame.ethernet(from: mac, to: .broadcast, type: 0x88b5, payload: [UInt8](repeating: 0, count: 46))
        return [(nil, frame)] + [10, 100, 200].map { ($0, Frame.tagged(frame, vlan: $0)) }
    }

    /// The operator gave acme the VLAN 100 of the cable, and nothing else on it.
    private func crossingAtCable(_ probes: Probes, _ topology: Topology) -> String? {
        guard let wall = topology.port(at: cable)?.path else { return nil }
        for (vlan, frame) in broadcasts(from: Neighborhood.foreignMACs[0]) where vlan != 100 {
            guard let exit = probes.send(frame, at: wall).exits.first else { continue }
            return "VLAN \(vlan ?? 0) of the cable reaches \(exit.port)"
        }
        return nil
    }

    private func crossingByMachines(_ probes: Probes, _ topology: Topology) -> String? {
        for machine in machines {
            for (_, frame) in broadcasts(from: machine.mac) {
                for exit in probes.send(frame, at: machine.binding.flatMap(topology.port(at:))?.path ?? machine.path)
                    .exits
                {
                    if exit.port == topology.port(at: cable)?.path, exit.vlan != 100 {
                        return "\(machine.path) reaches VLAN \(exit.vlan ?? 0) of the cable"
                    }
                    // Only the operator's mirror and service lead to ports of others, on the bridge `sec`.
                    if exit.port.device.tenant != "acme", exit.port.device.name != "sec" {
                        return "\(machine.path) is in one network with \(exit.port)"
                    }
                }
            }
        }
        return nil
    }
}
