// SPDX-License-Identifier: Apache-2.0
import Client
import Consensus
import Diagnosis
import Glibc
import Linux
import NIOCore
import NIOPosix
import Store
import TLS
import Topology
import Wire

/// Another host, and the things to try on the path to it.
package struct Destination: Sendable {
    package var name: String
    package var address: String
    /// `nil` if it isn't known.
    package var peerPort: Int?
    package var api: (host: String, port: Int)?
    package var tunnels: [TunnelFacts] = []
    /// Its node, if it is one of this host's cluster.
    package var node: NodeID?

    package init(name: String, address: String, peerPort: Int?, api: (host: String, port: Int)?) {
        self.name = name
        self.address = address
        self.peerPort = peerPort
        self.api = api
    }

    /// The other nodes of a cluster.
    ///
    /// - Parameter first: peer addresses by node ID, for a node that has never received the cluster's state.
    package static func others(than host: String, in state: ClusterState, first: [String: String]) -> [Destination] {
        guard !state.nodes.isEmpty else {
            return first.sorted { $0.value < $1.value }.compactMap { id, text in
                guard let peer = splitAddress(text) else { return nil }
                var destination = Destination(name: peer.host, address: peer.host, peerPort: peer.port, api: nil)
                destination.node = UInt64(id, radix: 16).map { NodeID($0) }
                return destination
            }
        }
        return state.nodes.values.filter { $0.name != host }.sorted { $0.name < $1.name }.compactMap { node in
            guard let peer = splitAddress(node.peerAddress) else { return nil }
            var destination = Destination(
                name: node.name, address: peer.host, peerPort: peer.port, api: splitAddress(node.apiAddress))
            destination.node = node.id
            destination.tunnels = state.topology.tunnels(from: host, to: node.name).map {
                var tunnel = TunnelFacts(
                    isGRE: $0.zone.encapsulation == .gre, zone: $0.zone.name, local: "\($0.local)",
                    remote: "\($0.remote)", mtu: $0.zone.underlayMTU)
                tunnel.vxlanPort = state.topology.tunnelPort == VXLAN.port ? nil : state.topology.tunnelPort
                if $0.zone.encrypts { tunnel.encrypt(peerPort: peer.port) }
                return tunnel
            }
            return destination
        }
    }

    /// Tries all that needs no help from the other host: TCP and pings.
    func tryAlone(_ listener: ProbeListener) async -> PathFacts {
        async let peer = Self.connect(peerPort.map { (address, $0) })
        async let api = Self.connect(api)
        var path = PathFacts(to: name, address: address)
        path.tunnels = await tunnels.concurrentMap { tunnel in
            var tunnel = tunnel
            guard let target = target(of: tunnel), target.remote.family == .ipv4 else { return tunnel }
            tunnel.pings = await Direction(to: target) { listener.hear($0) }.search(.ping, upTo: tunnel.mtu)
            return tunnel
        }
        path.peerPort = await peer
        path.apiPort = await api
        return path
    }

    /// Opens a TCP connection, and closes it at once.
    static func connect(_ place: (host: String, port: Int)?) async -> PortTrial? {
        guard let (host, port) = place else { return nil }
        let bootstrap = ClientBootstrap(group: .singletonMultiThreadedEventLoopGroup)
            .connectTimeout(.seconds(DoctorLimits.answerSeconds))
        do {
            try await bootstrap.connect(host: host, port: port).get().close(promise: nil)
            return PortTrial(port: port, .open)
        } catch {
            let cause = (error as? NIOConnectionError)?.connectionErrors.first?.error ?? error
            switch (cause as? IOError)?.errnoCode {
            case ECONNREFUSED?: return PortTrial(port: port, .refused)
            case nil, ETIMEDOUT?: return PortTrial(port: port, .silent)
            default: return PortTrial(port: port, .unreachable)
            }
        }
    }

    /// Sends a request over TLS without checking the certificate, which a wrong clock may prevent. Nothing secret is sent.
    ///
    /// - Returns: `nil` if no answer comes in time.
    static func request(
        _ method: String, _ path: String, at place: (host: String, port: Int), body: [UInt8] = [],
        seconds: Int64 = DoctorLimits.answerSeconds
    ) async -> APIClient.Response? {
        await within(seconds: seconds) {
            guard let context = try? TLSContext(identity: nil, authorities: [], verification: .none) else { return nil }
            let client = APIClient(
                .tls(host: place.host, port: place.port, context, name: nil), timeoutSeconds: seconds,
                maxBodyBytes: ClientLimits.unverifiedBodyBytes)
            return try? await client.send(method, path, body: body)
        } ?? nil
    }

    /// Asks the API at a port for its authorities, which anybody may read, and notes the clock that the answer shows.
    static func greet(_ place: (host: String, port: Int), noting path: inout PathFacts) async -> APIClient.Response? {
        let asked = wallSeconds()
        let response = await request("GET", "/v1/cluster/authorities", at: place)
        if let theirs = response?.headers["date"].flatMap(HostTexts.seconds(ofHTTPDate:)) {
            path.clockAheadSeconds = clockLead(theirs, asked: asked)
        }
        return response
    }

    /// The target of datagrams between the peer ports; `nil` if the host is listed by name.
    func datagramTarget(from port: Int) -> ProbeTarget? {
        guard let remote = IPAddress(address), let peerPort else { return nil }
        return ProbeTarget(remote: remote, ports: (UInt16(clamping: port), UInt16(clamping: peerPort)))
    }

    /// `nil` for a clear tunnel with IPv6, which can't work.
    func target(of tunnel: TunnelFacts) -> ProbeTarget? {
        guard let remote = IPAddress(tunnel.remote), remote.family == .ipv4 || tunnel.carrier == .esp else {
            return nil
        }
        return ProbeTarget(
            local: tunnel.local.flatMap { IPAddress($0) }, remote: remote, ports: (0, UInt16(clamping: peerPort ?? 0)),
            vxlanPort: tunnel.vxlanPort ?? VXLAN.port)
    }
}

extension TunnelFacts {
    var carrier: Carrier { encryptedPort != nil ? .esp : isGRE ? .gre : .vxlan }

    /// Makes it an encrypted tunnel to a host with this peer port.
    package mutating func encrypt(peerPort: Int) {
        isGRE = false
        encryptedPort = ESP.port(forPeerPort: peerPort)
    }
}
