// SPDX-License-Identifier: Apache-2.0
import CLinux
import Glibc
import Linux
import Synchronization

/// Answers the health checks of external load balancers, on one thread for all ports. Anybody may connect, so unlike with
/// `HTTPServer` all ports share one connection limit, and a new connection displaces the oldest.
final class HealthPortServer: Sendable {
    enum Health {
        /// A VIP's servers that the host can use.
        case endpoints(Int)
        case node(NodeHealth)
    }

    private struct Connection {
        let socket: Descriptor
        let port: UInt16
        let deadline: UInt64
        var request: [UInt8] = []
    }

    private static let maxPorts = 1024
    private static let maxConnections = 256
    private static let maxRequestBytes = 4096
    private static let timeoutNanoseconds: UInt64 = 5_000_000_000

    /// `nil` once closed.
    private let ports = Mutex<[UInt16: (listener: Descriptor, health: Health)]?>([:])
    private let lastFailures = Mutex<[UInt16: String]>([:])
    private let event: Descriptor

    init() throws {
        event = Descriptor(try SystemError.check(cl_eventfd(), "create an event descriptor"))
        _ = try NamedThread("sel-health-port") { [self] in serve() }
    }

    /// Returns the reason for each port that isn't served.
    @discardableResult
    func set(_ healthByPort: [UInt16: Health]) -> [UInt16: String] {
        var open = ports.withLock { $0 ?? [:] }.filter { healthByPort[$0.key] != nil }
        var failures: [UInt16: String] = [:]
        for (port, health) in healthByPort.sorted(by: { $0.key < $1.key }) {
            guard open[port] != nil || open.count < Self.maxPorts else {
                failures[port] = "the host already has \(Self.maxPorts) health ports"
                continue
            }
            do { open[port] = (try open[port]?.listener ?? Self.listen(at: port), health) } catch {
                failures[port] = "\(error)"
            }
        }
        ports.withLock { [open] in $0 = open }
        lastFailures.withLock { [failures] in $0 = failures }
        cl_eventfd_signal(event.number)
        return failures
    }

    func failure(at port: UInt16) -> String? { lastFailures.withLock { $0[port] } }

    func close() {
        ports.withLock { $0 = nil }
        cl_eventfd_signal(event.number)
    }

    private static func listen(at port: UInt16) throws -> Descriptor {
        let family = kernelHasIPv6 ? AF_INET6 : AF_INET
        let socket = try Descriptor(socket: family, SOCK_STREAM)
        try socket.setOption(SOL_SOCKET, SO_REUSEADDR, Int32(1), "listen")
        if family == AF_INET6 { try socket.setOption(Int32(IPPROTO_IPV6), IPV6_V6ONLY, Int32(0), "listen") }
        // The wildcard address has the same layout in both families.
        var address = sockaddr_in6()
        (address.sin6_family, address.sin6_port) = (sa_family_t(family), port.bigEndian)
        try socket.bind(to: address, "listen")
        if Glibc.listen(socket.number, Int32(maxConnections)) < 0 { throw SystemError(errno, "listen") }
        return socket
    }

    private func serve() {
        var connections: [Connection] = []
        while let listeners = ports.withLock({ $0?.map { (port: $0.key, socket: $0.value.listener) } }) {
            let ready = waitReadable(
                any: listeners.map { $0.socket.number } + connections.map { $0.socket.number } + [event.number],
                timeoutMilliseconds: connections.isEmpty ? -1 : 1000)
            if ready.last == true { cl_eventfd_drain(event.number) }
            let now = monotonicNanoseconds()
            connections = zip(connections, ready.dropFirst(listeners.count)).compactMap { connection, isReady in
                now > connection.deadline ? nil : isReady ? read(connection) : connection
            }
            // Half the limit at most, so that a connection is read before it can be displaced.
            for (listener, _) in zip(listeners, ready).filter({ $0.1 }).shuffled().prefix(Self.maxConnections / 2) {
                let number = accept(listener.socket.number, nil, nil)
                guard number >= 0 else {
                    // Without free descriptors the listener stays readable.
                    if errno == EMFILE || errno == ENFILE { usleep(10_000) }
                    continue
                }
                _ = fcntl(number, F_SETFD, FD_CLOEXEC)
                if connections.count == Self.maxConnections { connections.removeFirst() }
                connections.append(
                    Connection(socket: Descriptor(number), port: listener.port, deadline: now + Self.timeoutNanoseconds)
                )
            }
        }
    }

    /// Returns the connection while its request is incomplete.
    private func read(_ connection: Connection) -> Connection? {
        var connection = connection
        var buffer = [UInt8](repeating: 0, count: Self.maxRequestBytes - connection.request.count)
        let count = recv(connection.socket.number, &buffer, buffer.count, Int32(MSG_DONTWAIT))
        guard count > 0, let health = ports.withLock({ $0?[connection.port]?.health }) else { return nil }
        connection.request += buffer[..<count].filter { $0 != UInt8(ascii: "\r") }
        guard zip(connection.request, connection.request.dropFirst()).contains(where: { $0 == (10, 10) }) else {
            return connection
        }
        let reply = Self.reply(health, hasBody: !connection.request.starts(with: "HEAD ".utf8))
        send(connection.socket.number, reply, reply.utf8.count, Int32(MSG_DONTWAIT | MSG_NOSIGNAL))
        return nil
    }

    private static func reply(_ health: Health, hasBody: Bool) -> String {
        let isHealthy: Bool
        let body: String
        var headers = ["Content-Type: application/json", "Connection: close"]
        switch health {
        case .endpoints(let count):
            isHealthy = count > 0
            body = "{\"localEndpoints\":\(count),\"serviceProxyHealthy\":true}\n"
            headers.append("X-Load-Balancing-Endpoint-Weight: \(count)")
        case .node(let node):
            isHealthy = node.isReady
            body = node.json(at: wallSeconds()) + "\n"
        }
        headers.append("Content-Length: \(body.utf8.count)")
        let status = "HTTP/1.1 \(isHealthy ? "200 OK" : "503 Service Unavailable")"
        return ([status] + headers + ["", hasBody ? body : ""]).joined(separator: "\r\n")
    }
}
