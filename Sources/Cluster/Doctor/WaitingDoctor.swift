// SPDX-License-Identifier: Apache-2.0
import Diagnosis
import FoundationEssentials
import HTTP
import Linux
import NIOCore
import NIOHTTP1
import NIOPosix
import Synchronization
import TLS
import Wire

/// A request of a visiting doctor to a ``WaitingDoctor``.
enum DeskRequest: Codable, Sendable {
    /// Answered by a ``Hearing``.
    case hear(ProbeWatch)
    /// Send probes to the visitor. Answered by a ``SendOutcome``.
    case send(ProbeRound)
    /// Try the visitor's TCP ports. Answered by ``HostFacts`` with that path.
    case examine
    /// The results of both hosts.
    case finish([HostFacts])
}

/// Stands in for a node on a host that has none running, so that doctors of other hosts can try the paths to it.
///
/// Nothing is authenticated. So it serves only the addresses that the user named, and sends only to the one that asks.
package final class WaitingDoctor: Responder {
    /// Header field of all responses. It has the address that the request came from.
    static let visitorField = "selvage-doctor"
    private static let connectionLimit = 256
    private static let bodyBytes = 256 << 10

    private let facts: HostFacts
    private let visitors: Set<IPAddress>
    private let peerPort: Int
    private let apiPort: Int
    private let listener = ProbeListener()
    /// By visitor.
    private let results = Mutex<[IPAddress: [HostFacts]]>([:])
    private let finishes = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))

    /// - Parameter facts: those of this host.
    package init(_ facts: HostFacts, for visitors: Set<IPAddress>, peerPort: Int, apiPort: Int) {
        self.facts = facts
        self.visitors = visitors
        self.peerPort = peerPort
        self.apiPort = apiPort
    }

    /// Returns when all visitors have been here, or after `seconds`.
    ///
    /// - Parameter onReady: called when visitors can connect.
    package func wait(seconds: Int64, onReady: () -> Void) async throws -> Examination {
        let context = try Self.makeContext()
        let host = visitors.contains { $0.family == .ipv6 } ? "::" : "0.0.0.0"
        var servers: [HTTPServer] = []
        for port in [apiPort, peerPort] where facts.takenPorts?.contains(where: { $0.isTCP && $0.port == port }) != true
        {
            servers.append(
                try await HTTPServer(
                    at: .address(host: host, port: port), self, tls: { context }, connectionLimit: Self.connectionLimit,
                    MultiThreadedEventLoopGroup.singleton))
        }
        // Without a port there is nothing to wait for, and the facts name the programs that have them.
        if !servers.isEmpty {
            onReady()
            _ = await within(seconds: seconds) { [self] in
                for await _ in finishes.stream where results.withLock({ $0.count }) == visitors.count { return }
            }
        }
        for server in servers { await server.stop() }
        let all = results.withLock { $0 }
        var examination = Examination(hosts: all.isEmpty ? [facts] : all.sorted { $0.key < $1.key }.flatMap(\.value))
        examination.missedVisitors = visitors.subtracting(all.keys).sorted().map(\.description)
        return examination
    }

    /// Makes a certificate that nobody checks. Visitors speak TLS because a node may be at the port instead.
    private static func makeContext() throws -> TLSContext {
        let name = "selvage doctor"
        let now = wallSeconds()
        let key = try PrivateKey()
        var names = CertificateNames(commonName: name)
        names.dns = ["localhost"]
        let certificate = try Authority(commonName: "\(name) authority", from: now, until: now + 86_400)
            .sign(CertificateRequest(key: key, commonName: name), names: names, from: now, until: now + 86_400)
        return try TLSContext(identity: (certificate, key), authorities: [], verification: .none)
    }

    private func answer(_ request: DeskRequest, of visitor: IPAddress) async -> any Encodable {
        switch request {
        case .hear(let watch): return listener.hear(watch)
        case .send(let round):
            let port = UInt16(clamping: peerPort)
            return ProbeSockets.send(round, to: ProbeTarget(remote: visitor, ports: (port, port)))
        case .examine:
            let address = visitor.description
            async let peer = Destination.connect((address, peerPort))
            var path = PathFacts(to: address, address: address)
            path.apiPort = await Destination.connect((address, apiPort))
            path.peerPort = await peer
            var facts = facts
            facts.paths = [path]
            return facts
        case .finish(let hosts):
            results.withLock { $0[visitor] = hosts }
            finishes.continuation.yield()
            return true
        }
    }

    // MARK: - HTTP

    package func makeGate(for client: HTTPClient) -> any RequestGate {
        Visitor(doctor: self, address: client.origin.flatMap { IPAddress($0) })
    }

    package func reply(to fault: RequestFault) -> Reply { Reply(status: 400, type: "", body: .none) }

    package func handshakeFailed(_ client: HTTPClient, _ error: TLSError) {}

    /// A connection and its requests.
    private final class Visitor: RequestGate, PendingRequest {
        let doctor: WaitingDoctor
        let address: IPAddress?

        init(doctor: WaitingDoctor, address: IPAddress?) {
            self.doctor = doctor
            self.address = address
        }

        var owner: String? { nil }
        var bodyLimit: Int { WaitingDoctor.bodyBytes }
        var tooLarge: Reply { reply(413) }
        func effort(bytes: Int) -> Effort { .usual }

        private func reply(_ status: Int, _ body: Reply.Body = .none) -> Reply {
            Reply(
                status: status, type: "application/json",
                headers: [(WaitingDoctor.visitorField, address?.description ?? "unknown")], body: body)
        }

        func admit(_ head: HTTPRequestHead) -> Admission {
            guard let address, doctor.visitors.contains(address) else { return .refused(reply(403)) }
            return head.method == .POST && head.uri == "/doctor" ? .accepted(self) : .refused(reply(404))
        }

        func answer(_ body: ByteBuffer) async -> Reply {
            guard let address, let request = try? JSONDecoder().decode(DeskRequest.self, from: Data(body.bytes)),
                let data = try? JSONEncoder().encode(await doctor.answer(request, of: address))
            else { return reply(400) }
            return reply(200, .bytes(ByteBuffer(bytes: data)))
        }
    }
}
