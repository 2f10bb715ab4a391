// SPDX-License-Identifier: Apache-2.0
import Answers
import Client
import Diagnosis
import FoundationEssentials
import Linux
import NIOCore
import NIOPosix
import Wire

/// Measurements by the command itself, to a host where a node runs or a ``WaitingDoctor`` waits.
extension Destination {
    /// The result of a visit.
    package struct Visit: Sendable {
        package var path: PathFacts
        /// The facts of a waiting doctor's host, with the path back.
        package var host: HostFacts?
    }

    /// - Parameters:
    ///   - visitor: this host, without its facts.
    ///   - isExpected: whether the authorities of a node there are those of the right cluster.
    package func visit(
        as visitor: HostFacts, _ listener: ProbeListener, isExpected: @Sendable (AuthoritiesAnswer) -> Bool
    ) async -> Visit {
        var path = await tryAlone(listener)
        // A waiting doctor serves both ports, so it is found even if one is closed.
        var open: (host: String, port: Int)?
        if path.peerPort?.outcome == .open, node == nil, let peerPort { open = (address, peerPort) }
        if path.apiPort?.outcome == .open { open = api }
        guard let open, let response = await Self.greet(open, noting: &path) else { return Visit(path: path) }
        guard let source = response.headers[WaitingDoctor.visitorField] else {
            let answer = try? JSONDecoder().decode(AuthoritiesAnswer.self, from: Data(response.body))
            path.isOtherCluster = answer.map { !isExpected($0) } ?? false
            return Visit(path: path)
        }
        guard response.status != 403 else {
            path.partner = .unwilling
            path.silence = IPAddress(source)?.description
            return Visit(path: path)
        }
        return await visitDoctor(Desk(place: open), as: visitor, path, listener)
    }

    /// This host drives the searches of both directions, so the other one needn't reach it by TCP.
    private func visitDoctor(_ desk: Desk, as visitor: HostFacts, _ plain: PathFacts, _ listener: ProbeListener) async
        -> Visit
    {
        guard let target = datagramTarget(from: peerPort ?? 0) else { return Visit(path: plain) }
        let there = Direction(to: target) { try await desk.ask(.hear($0)) }
        let here = Direction(
            send: { try await desk.ask(.send($0)) }, hear: { listener.hear($0) }, isIPv6: there.isIPv6)
        async let facts: HostFacts? = try? desk.ask(.examine, seconds: 2 * DoctorLimits.answerSeconds)
        async let returning = probe(here)
        var path = plain
        path.partner = .answers
        let forth = await probe(there)
        path.datagrams = forth.datagrams
        for index in tunnels.indices { path.tunnels[index].probes = forth.tunnels[index] }

        var host = await facts ?? HostFacts(name: name, stage: .new)
        var back = host.paths.first ?? PathFacts(to: "", address: "")
        let returned = await returning
        back.to = visitor.name
        back.partner = .answers
        back.datagrams = returned.datagrams
        back.tunnels = zip(tunnels, returned.tunnels).map { tunnel, probes in
            var tunnel = tunnel
            tunnel.remote = back.address
            tunnel.probes = probes
            return tunnel
        }
        host.name = name
        host.paths = [back]
        var own = visitor
        own.paths = [path]
        // The other doctor ends with this request. If it is lost, that one waits until its time is over.
        let _: Bool? = try? await desk.ask(.finish([own, host]))
        return Visit(path: path, host: host)
    }

    private func probe(_ direction: Direction) async -> (datagrams: Passage, tunnels: [Passage]) {
        async let datagrams = direction.search(.datagram)
        let probes = await tunnels.concurrentMap { await direction.search($0.carrier, upTo: $0.mtu) }
        return (await datagrams, probes)
    }

    /// Accepts connections at TCP ports while `body` runs, so that waiting doctors can try them.
    package static func listening<Value>(at ports: [Int], hasIPv6: Bool, _ body: () async -> Value) async -> Value {
        let bootstrap = ServerBootstrap(group: .singletonMultiThreadedEventLoopGroup)
            .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
            .childChannelInitializer { $0.close() }
        var channels: [any Channel] = []
        for port in ports {
            // A port that is taken accepts connections too, and the host's own facts name its holder.
            guard let channel = try? await bootstrap.bind(host: hasIPv6 ? "::" : "0.0.0.0", port: port).get() else {
                continue
            }
            channels.append(channel)
        }
        defer { for channel in channels { channel.close(promise: nil) } }
        return await body()
    }
}

/// The client of a waiting doctor.
private struct Desk: Sendable {
    struct Silence: Error, CustomStringConvertible {
        var description: String { "selvage doctor on the remote host stopped responding" }
    }

    var place: (host: String, port: Int)

    func ask<Answer: Decodable>(_ request: DeskRequest, seconds: Int64 = DoctorLimits.answerSeconds) async throws
        -> Answer
    {
        let body = Array(try JSONEncoder().encode(request))
        guard let response = await Destination.request("POST", "/doctor", at: place, body: body, seconds: seconds),
            response.status == 200
        else { throw Silence() }
        return try JSONDecoder().decode(Answer.self, from: Data(response.body))
    }
}
