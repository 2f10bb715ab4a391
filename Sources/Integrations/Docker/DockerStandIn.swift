// SPDX-License-Identifier: Apache-2.0
import Client
import Endpoints
import Fields
import HTTP
import Linux
import NIOCore
import NIOHTTP1
import NIOPosix
import Netlink
import Runtimes
import Store
import Synchronization
import TLS

/// Answers Docker while the node is stopped. Docker would wait 15 s for each of the calls that remove a container.
///
/// Those calls need no node, which collects the ports when it is back. All others wait for it.
package final class DockerStandIn: Responder, RequestGate {
    package static let subcommand = "docker-stand-in"
    private static let removals: Set = [
        "/NetworkDriver.RevokeExternalConnectivity", "/NetworkDriver.Leave", "/NetworkDriver.DeleteEndpoint",
        "/NetworkDriver.DeleteNetwork", "/IpamDriver.ReleaseAddress", "/IpamDriver.ReleasePool",
    ]
    /// As long as Docker waits for a plugin.
    private static let patience = Duration.seconds(15)

    private let socket: DockerSocket
    private let lastCall = Mutex(ContinuousClock.now)
    private let pendingCalls = Atomic(0)

    package init(_ socket: DockerSocket) { self.socket = socket }

    /// Returns when a node is back, or the last container is gone.
    package func run() async throws {
        let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
        Files.remove(socket.path)
        let server = try await HTTPServer(at: .socket(socket.path), self, connectionLimit: 1024, group)
        while (try? UnixSocket.connect(to: socket.node)) == nil, try hasContainers || !isIdle(for: .seconds(5)) {
            try await Task.sleep(for: .milliseconds(500))
        }
        // Closing the server would remove the link.
        defer { withExtendedLifetime(server) {} }
        try socket.link()
        while !isIdle(for: .milliseconds(200)) { try await Task.sleep(for: .milliseconds(100)) }
    }

    private var hasContainers: Bool {
        get throws { try RouteNetlink().links().contains { Veth(named: $0.name) != nil } }
    }

    private func isIdle(for time: Duration) -> Bool {
        pendingCalls.load(ordering: .relaxed) == 0 && lastCall.withLock { $0 } + time < .now
    }

    fileprivate func answer(_ call: String, _ body: [UInt8]) async -> Reply {
        pendingCalls.add(1, ordering: .relaxed)
        defer {
            lastCall.withLock { $0 = .now }
            pendingCalls.subtract(1, ordering: .relaxed)
        }
        let (client, deadline) = (
            APIClient(.socket(socket.node), timeoutSeconds: 30), ContinuousClock.now + Self.patience
        )
        while true {
            do { return .json(try Value(json: await client.call("POST", call, body: body).body)) } catch let refusal
                as APIRefusal
            {
                return Self.failure("\(refusal)", status: refusal.status)
            } catch {}
            if Self.removals.contains(call) { break }
            guard .now < deadline else { return Self.failure("the Selvage node is stopped; start it", status: 503) }
            try? await Task.sleep(for: .milliseconds(100))
        }
        if call.hasSuffix("DeleteEndpoint"), let request = try? Value(json: body) {
            DockerDriver.veth(of: request).remove()
        }
        return .json([:] as Value)
    }

    fileprivate static func failure(_ text: String, status: Int) -> Reply {
        .json(["Err": .string(text)] as Value, status: status)
    }

    package func makeGate(for client: HTTPClient) -> any RequestGate { self }
    package func reply(to fault: RequestFault) -> Reply { Self.failure("\(fault)", status: 400) }
    package func handshakeFailed(_ client: HTTPClient, _ error: TLSError) {}

    package func admit(_ head: HTTPRequestHead) -> Admission {
        DockerAPI.isCall(head.method, head.uri)
            ? .accepted(PluginCall(path: head.uri, standIn: self)) : .refused(Self.failure("no such call", status: 404))
    }
}

private final class PluginCall: PendingRequest {
    let path: String
    let standIn: DockerStandIn
    let owner: String? = nil
    let bodyLimit = 1 << 20

    init(path: String, standIn: DockerStandIn) { (self.path, self.standIn) = (path, standIn) }

    var tooLarge: Reply { DockerStandIn.failure("the request is too large", status: 413) }
    func effort(bytes: Int) -> Effort { .endless }
    func answer(_ body: ByteBuffer) async -> Reply { await standIn.answer(path, Array(body.readableBytesView)) }
}
