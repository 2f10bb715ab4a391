// SPDX-License-Identifier: Apache-2.0
import Agent
import FlowState
import Gossip
import Store
import Topology
import Wire

/// Decides the alarms about the ways to one other host: its tunnels, and the datagrams of its node.
package struct PathAlarms {
    package var host: String
    package var tunnels: [TunnelReport]
    /// `nil` if the host has no node.
    package var stream: StateStream.Status?
    /// The ports for encrypted tunnels, of both hosts.
    package var encryptedPorts: Set<UInt16> = []
    package var vxlanPort = VXLAN.port

    /// Set if the node connects from another address than its recorded one, and doesn't reply at that.
    package var moved: (from: IPAddress, to: IPAddress)?

    /// Time within which probes count as arriving. A tunnel that is down has one a second, unless its interval is longer.
    private static let probeSeconds = 2.5
    /// Time without any full-size probe before the alarm. One is sent each second.
    private static let fullSizeSeconds = 6.0

    package init(host: String, tunnels: [TunnelReport], stream: StateStream.Status?) {
        self.host = host
        self.tunnels = tunnels
        self.stream = stream
    }

    /// - Parameter isRaised: whether the host has this alarm. It then lasts until the tunnels work.
    package func tunnelAlarm(isRaised: Bool) -> Alarm? {
        let broken = tunnels.first { $0.state != .up && (isRaised || $0.warrantsAlarm) }
        if let broken { return alarm(for: broken) }
        guard let narrow = tunnels.first(where: { $0.fullSizeSilenceSeconds ?? 0 >= Self.fullSizeSeconds }) else {
            return nil
        }
        return Alarm(
            .tunnels, about: host,
            "small tunnel packets from \(host) (\(narrow.remote)) arrive, "
                + "but those of \(narrow.underlayMTU) bytes don't",
            remedy: "raise the MTU of the NICs and switches along the path, or lower the tunnel zone's mtu")
    }

    /// One alarm for all hosts, because the usual cause is this host's NIC.
    package static func alarm(for routes: [NarrowRoute]) -> Alarm? {
        guard let route = routes.min(by: { $0.underlayMTU < $1.underlayMTU }) else { return nil }
        let others = Set(routes.map(\.host)).count - 1
        let zone = route.zone.name == "default" ? "the manifest's mtu" : "the mtu of the tunnel zone \(route.zone.name)"
        return Alarm(
            .tunnels,
            "the route to \(route.host) has an MTU of \(route.underlayMTU), "
                + "but its tunnel is configured for \(route.zone.underlayMTU)"
                + (others == 0 ? "" : ", and \(others) more \(others == 1 ? "host is" : "hosts are") affected")
                + ", so large packets depend on path MTU discovery",
            remedy: "raise the MTU of this host's NIC or route, or set \(zone) to \(route.underlayMTU)")
    }

    private func alarm(for tunnel: TunnelReport) -> Alarm {
        let service = tunnel.service(encryptedPorts: encryptedPorts, vxlanPort: vxlanPort)
        let down = "the tunnel to \(host) (\(tunnel.remote)) is down"
        if tunnels.contains(where: { $0.state == .up }) {
            return Alarm(
                .tunnels, about: host, "\(down), so all traffic uses another tunnel",
                remedy: "check the NICs, cables and switches between \(tunnel.local) and \(tunnel.remote)")
        }
        if let moved {
            return Alarm(
                .tunnels, about: host, "\(down): \(host) connects from \(moved.to), not \(moved.from)",
                remedy:
                    "see selvage status on \(host); if it has moved, stop its node and run selvage cluster renumber \(host)=\(moved.to) there"
            )
        }
        if tunnel.state == .unknown {
            return Alarm(
                .tunnels, about: host, "the node of \(host) has stopped, so new connections to its workloads may fail",
                remedy: "start the node of \(host)")
        }
        if tunnel.silenceSeconds ?? .infinity < max(Self.probeSeconds, tunnel.detectionSeconds * 5 / 6) {
            return Alarm(
                .tunnels, about: host, "\(down): its packets arrive, but it receives none from this host",
                remedy: "open \(service) from \(tunnel.local) on \(host), and along the path")
        }
        if stream?.isAnswering == true {
            return Alarm(
                .tunnels, about: host, "\(down), although its node responds",
                remedy: "open \(service) between \(tunnel.local) and \(tunnel.remote), on both hosts and along the path"
            )
        }
        return Alarm(
            .tunnels, about: host, "\(down), and its node doesn't respond",
            remedy: "start \(host) and its node, or fix the network between \(tunnel.local) and \(tunnel.remote)")
    }

    /// - Parameters:
    ///   - ports: the ports for other nodes, of this node and of the host's.
    ///   - hasSecret: whether this node has the secret that encrypts datagrams.
    package func datagramAlarm(ports: (own: Int, other: Int), hasSecret: Bool) -> Alarm? {
        guard let stream, let fault = stream.fault else { return nil }
        if fault == .silent {
            // Without a tunnel, the tunnel's alarm says it all.
            let seconds = Double(DatagramWatch.silence) / 1e9
            guard tunnels.contains(where: { $0.state == .up && $0.seconds >= seconds }) else { return nil }
            return Alarm(
                .datagrams, about: host,
                "no connection state arrives from \(host) over UDP or TCP, although its tunnel works, "
                    + "so connections through security groups and NAT may fail",
                remedy: "open UDP and TCP \(ports.own) here and \(ports.other) on \(host)")
        }
        let meanwhile = "so connection state goes over TLS"
        if !hasSecret || stream.outcome == .taken(hasSecret: false) {
            let node = hasSecret ? host : "this node"
            return Alarm(
                .datagrams, about: hasSecret ? host : "",
                "\(node) lacks the secret that encrypts datagrams, \(meanwhile)",
                remedy:
                    """
                    check that the cluster has a leader and that \(node) can write to its disk: it then gets \
                    the secret
                    """)
        }
        if fault == .inbound {
            return Alarm(
                .datagrams, about: host, "no datagrams come from \(host), although TCP works, \(meanwhile)",
                remedy: "open UDP \(ports.own) on this host, and along the path from \(host)")
        }
        return Alarm(
            .datagrams, about: host, "\(host) gets no datagrams from here, although TCP works, \(meanwhile)",
            remedy: "open UDP \(ports.other) on \(host), and along the path")
    }
}

extension TunnelReport {
    /// The packets that firewalls must let pass, in words.
    func service(encryptedPorts: Set<UInt16>, vxlanPort: UInt16) -> String {
        if isEncrypted { return "UDP " + encryptedPorts.sorted().map(\.description).joined(separator: " and ") }
        return encapsulation == "gre" ? "IP protocol 47 (GRE)" : "UDP \(vxlanPort)"
    }
}
