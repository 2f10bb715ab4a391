// SPDX-License-Identifier: Apache-2.0
import Answers
import Fields
import HTTP
import Machines
import NIOCore
import Reachability
import Store
import Testing
import Topology
import Wire

@testable import API
@testable import Endpoints

/// Containers, captures and proposals for the tenant `shop`.
extension Site {
    static let outside = PortPath(device: DevicePath(tenant: "shop", name: "gw"), name: "outside")

    func start(_ name: String, on bridge: String = "lan", security: Set<String> = []) async throws {
        try await edit(for: nil) { edit in
            var request = InterfaceRequest.blank
            request.bridge = "shop/\(bridge)"
            request.name = name
            request.owner = "cni"
            request.keep = 60
            request.security = security
            _ = try edit.connect(HostInterface(host: "h1", interface: "sv-\(name)"), request) { _ in true }
        }
    }

    func port(_ name: String) throws -> Port { try topology.port(named: name, of: "shop") }

    /// What captures at both ends would see, if each connection got only the first of its pool's members.
    func capture(_ attempts: [ConnectionAttempt]) -> ObservedTraffic {
        let replay = Replay(topology, tenant: "shop", addresses: [], viewer: nil)
        var uses: [PortPath: ObservedTraffic.Uses] = [:]
        for attempt in attempts {
            let deliveries = replay.send(attempt).deliveries.filter { $0.server != nil }
            guard let first = deliveries.min(by: { "\($0)" < "\($1)" }), let server = first.server,
                let source = first.source
            else { continue }
            let sent = TrafficProfile.Use(
                isInbound: false, ipProtocol: attempt.ipProtocol, port: attempt.port, peer: attempt.destination)
            uses[attempt.client, default: [:]][sent] = .answered
            uses[server, default: [:]][
                .init(isInbound: true, ipProtocol: attempt.ipProtocol, port: first.port, peer: source)] =
                .answered
        }
        return ObservedTraffic(uses: uses)
    }

    func suggest(_ words: String, seeing attempts: [ConnectionAttempt], senders: Set<TrafficProfile.Sender> = [])
        async throws -> GroupProposal
    {
        let subjects = try TrafficEndpoints.subjects(named: words, of: "shop", in: topology)
        let watched = Set(subjects.flatMap(\.ports).map(\.path))
        var traffic = ObservedTraffic(uses: capture(attempts).uses.filter { watched.contains($0.key) })
        for port in watched { traffic.senders[port] = senders }
        let call = Call(caller: Caller(.key("caller"), role: .operator), path: .none, query: [:], body: ByteBuffer())
        return try await GroupProposal(for: subjects, traffic, closedToDomains: [], on: self, call)
    }

    func merge(_ manifest: String) async -> Answer {
        await client(.operator).send("POST", "/v1/apply?merge=true", manifest)
    }

    func allow(_ attempt: ConnectionAttempt, as role: AccessRole = .operator) async -> Answer {
        await client(role).call("POST", "/v1/allow", ["connection": attempt.value])
    }

    /// Whether `reach` finds a TCP port open. The client uses this port, which a VIP may translate.
    func reaches(_ server: PortPath, at port: UInt16, from client: Party) -> Bool {
        ReachAnswer(from: client, to: .port(server), in: topology).items.flatMap(\.services).contains { word in
            let range = word.hasPrefix("tcp ") ? PortRange(String(word.dropFirst(4))) : nil
            return word == "everything" || word == "tcp" || range?.contains(port) == true
        }
    }

    /// All that anybody can open at a workload.
    func services(of server: PortPath) -> Set<String> {
        Set(ReachAnswer(from: .anything, to: .port(server), in: topology).items.flatMap(\.services))
    }
}

extension ConnectionAttempt {
    init(from client: Port, to destination: IPAddress, port: UInt16) {
        self.init(
            from: client.path, source: client.addresses[0].address, destination: destination,
            ipProtocol: IPProtocol.tcp,
            port: port)
    }

    /// An outside client of a published port.
    init(fromOutside source: String, port: UInt16) throws {
        self.init(
            from: Site.outside, source: try #require(IPAddress(source)),
            destination: try #require(IPAddress("192.0.2.1")),
            ipProtocol: IPProtocol.tcp, port: port)
    }

    var party: Party { client == Site.outside ? .network(Prefix(source)) : .port(client) }

    var value: Value {
        [
            "from": .string("\(client)"), "protocol": "tcp", "source": .text(source), "destination": .text(destination),
            "port": .integer(Int(port ?? 0)),
        ]
    }
}
