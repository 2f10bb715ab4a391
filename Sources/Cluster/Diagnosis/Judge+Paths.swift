// SPDX-License-Identifier: Apache-2.0
import Wire

/// Judges ports and tunnels between hosts.
extension Judge {
    /// A finding whose reason still lacks the hosts that have seen it.
    private struct Sighting {
        /// Its reason has ``Judge/senders`` in place of them.
        var finding: Finding
        var sender: String
    }

    private static let senders = "\u{1}"

    mutating func judgePaths() {
        let sightings = hosts.flatMap { host in
            host.paths.flatMap { path in findings(of: path, from: host).map { Sighting(finding: $0, sender: host.name) }
            }
        }
        let senders = Dictionary(grouping: sightings, by: \.finding).mapValues { Self.list($0.map(\.sender)) }
        for var finding in sightings.map(\.finding).sorted(by: { $0.host < $1.host }) {
            let names = senders[finding] ?? ""
            finding.reason = finding.reason.replacing(Self.senders, with: names)
            finding.remedy = finding.remedy.replacing(Self.senders, with: names)
            add(finding)
        }
        judgeSizes()
        summarizePaths()
    }

    private func findings(of path: PathFacts, from host: HostFacts) -> [Finding] {
        let to = path.to
        let from = Self.senders
        let tunnels = path.tunnels.compactMap { finding(of: $0, on: path, from: host) }
        if path.partner != .answers, let finding = Self.unreachable(path, from: host) { return [finding] }
        var found = tunnels
        for (check, trial) in [(Check.tcp, path.peerPort), (.api, path.apiPort)] {
            guard let trial, trial.outcome != .open else { continue }
            found.append(
                Finding(
                    .problem, check, on: to, "TCP \(trial.port) of \(to)",
                    "connections from \(from) \(trial.outcome.words)",
                    remedy: Self.opening("tcp dport \(trial.port)", on: to)))
        }
        if let passage = path.datagrams, let port = path.peerPort?.port {
            let thing = "UDP \(port) of \(to)"
            found += Self.blocked(passage, .udp, on: to, thing, rule: "udp dport \(port)").map { [$0] } ?? []
        }
        if path.isOtherCluster {
            found.append(
                Finding(
                    .problem, .node, on: to, "node \(to)", "it belongs to another cluster",
                    remedy: "check the address; to join, create a new token: selvage cluster token"))
        }
        return found + (Self.withoutPartner(path, from: host).map { [$0] } ?? [])
    }

    /// The finding for a host at which no port is open.
    private static func unreachable(_ path: PathFacts, from host: HostFacts) -> Finding? {
        let trials = [path.peerPort, path.apiPort].compactMap(\.self)
        guard let first = trials.first, trials.allSatisfy({ $0.outcome != .open }) else { return nil }
        let to = path.to
        let ports = trials.map { "\($0.port)" }
        let thing = "TCP \(ports.joined(separator: " and ")) of \(to)"
        let opening = opening("tcp dport '{ \(ports.joined(separator: ", ")) }'", on: to)
        let reason = "connections from \(senders) \(first.outcome.words)"
        if trials.allSatisfy({ $0.outcome == .refused }) {
            let waiting = host.stage == .new ? ", or without a node: selvage doctor --wait-for ADDRESS" : ""
            return Finding(
                .problem, .tcp, on: to, thing, "\(reason): nothing listens there, or a firewall rejects them",
                remedy: "on \(to): systemctl start selvage\(waiting)")
        }
        if path.tunnels.contains(where: { ($0.pings?.bytes ?? 0) > 0 }) {
            return Finding(.problem, .tcp, on: to, thing, "\(reason), although it replies to pings", remedy: opening)
        }
        return Finding(
            .problem, .tcp, on: to, thing, reason,
            remedy: "check that \(to) is up, and check the route: ip route get \(path.address). Then \(opening)")
    }

    /// The finding for a host that can be reached, but doesn't report which probes arrive.
    private static func withoutPartner(_ path: PathFacts, from host: HostFacts) -> Finding? {
        let to = path.to
        switch path.partner {
        case .answers: return nil
        case .silent:
            guard let trial = path.peerPort, trial.outcome == .open else { return nil }
            // A node answers by a connection of its own, so the fault is usually at the host that asks.
            return Finding(
                .problem, .node, on: to, "node \(to)",
                "it accepts connections, but doesn't respond to \(senders): \(path.silence ?? "reason unknown")",
                remedy: "responses need a TCP connection to the peer port of \(senders). On \(to): selvage doctor")
        case .absent:
            return Finding(
                .unchecked, .udp, on: host.name, "UDP and tunnels of \(host.name)",
                "testing them requires running nodes, or selvage doctor --wait-for on the other host",
                remedy: "run selvage doctor again when the nodes are up, or see selvage doctor --help for --wait-for")
        case .unwilling:
            return Finding(
                .problem, .node, on: to, "doctor on \(to)", "it isn't waiting for \(senders)",
                remedy: "on \(to): selvage doctor --wait-for \(path.silence ?? "ADDRESS")")
        }
    }

    /// The finding for probes of which none arrived, or that couldn't be tried.
    ///
    /// - Parameter rule: the packets in the words of nftables.
    private static func blocked(_ passage: Passage, _ check: Check, on to: String, _ thing: String, rule: String)
        -> Finding?
    {
        guard passage.bytes == 0 else { return nil }
        if let interruption = passage.interruption {
            return Finding(
                .unchecked, check, on: to, thing, "not tested from \(senders): \(interruption)",
                remedy: "run selvage doctor again, as root")
        }
        if let refusal = passage.refusal {
            return Finding(
                .problem, check, on: to, thing, "\(senders) can't send to it: \(refusal)",
                remedy: "on \(senders): check the routes, and nft insert rule inet filter output \(rule) accept")
        }
        return Finding(
            .problem, check, on: to, thing, "no packet from \(senders) arrives", remedy: opening(rule, on: to))
    }

    private static func opening(_ rule: String, on host: String) -> String {
        "open it in all firewalls on the path; on \(host): nft insert rule inet filter input \(rule) accept"
    }

    // MARK: - Tunnels

    private func finding(of tunnel: TunnelFacts, on path: PathFacts, from host: HostFacts) -> Finding? {
        let to = path.to
        let place = tunnel.remote == to ? to : "\(to) at \(tunnel.remote)"
        let port = tunnel.encryptedPort ?? tunnel.vxlanPort ?? VXLAN.port
        let use = tunnel.encryptedPort == nil ? "VXLAN" : "encrypted tunnels"
        let thing = (tunnel.isGRE ? "GRE (IP protocol 47)" : "UDP \(port) (\(use))") + " of \(place)"
        let rule = tunnel.isGRE ? "meta l4proto gre" : "udp dport \(port)"
        let blocked = tunnel.probes.flatMap { Self.blocked($0, .tunnel, on: to, thing, rule: rule) }
        guard tunnel.isDown, blocked?.severity != .problem else { return blocked }
        let back = hosts.first { $0.name == to }?.paths.first { $0.to == host.name }?.tunnels.first {
            $0.zone == tunnel.zone
        }
        // BFD needs both directions, and gets no answer through NAT although a clear tunnel carries packets.
        let isMute = tunnel.encryptedPort == nil && (tunnel.isTranslated || back?.isTranslated == true)
        if back?.probes?.measured == 0 || isMute { return blocked }
        return Finding(
            .problem, .tunnel, on: to, "tunnel to \(place)", "it is down at \(Self.senders)",
            remedy: (tunnel.probes?.bytes ?? 0) > 0
                ? "packets arrive, so check why the node doesn't reply: selvage datapath --host \(to)"
                : Self.opening(rule, on: to))
    }

    /// One finding for each zone in which full packets don't pass everywhere.
    private mutating func judgeSizes() {
        var narrow: [String: [(from: String, to: String, mtu: Int, passage: Passage)]] = [:]
        for host in hosts {
            for path in host.paths {
                for tunnel in path.tunnels {
                    if let passage = tunnel.sizing, passage.bytes < tunnel.mtu {
                        narrow[tunnel.zone, default: []].append((host.name, path.to, tunnel.mtu, passage))
                    } else if tunnel.sizing == nil, let reason = tunnel.probes?.interruption, tunnel.probes?.bytes != 0
                    {
                        add(
                            Finding(
                                .unchecked, .mtu, on: host.name, "MTU from \(host.name) to \(path.to)", reason,
                                remedy: "run selvage doctor again"))
                    }
                }
            }
        }
        for (zone, paths) in narrow.sorted(by: { $0.key < $1.key }) {
            guard let worst = paths.min(by: { $0.passage.bytes < $1.passage.bytes }) else { continue }
            let bytes = worst.passage.bytes
            let cards = paths.filter(\.passage.isLimitedHere).map(\.from)
            let directions = Self.list(paths.map { "\($0.from) to \($0.to)" })
            let place = cards.isEmpty ? "the switches and NICs on the path" : "the NIC of \(Self.list(cards))"
            var finding = Finding(
                .problem, .mtu, on: cards.first ?? worst.to,
                "MTU of the underlay" + (zone == "default" ? "" : " \(zone)"),
                "packets of \(worst.mtu) bytes don't pass from \(directions); \(bytes) bytes do",
                remedy: "raise the MTU of \(place) (ip link set NIC mtu \(worst.mtu))" + lowering(zone, to: bytes))
            finding.passingBytes = bytes
            add(finding)
        }
    }

    /// The other remedy for a small MTU. Manifests take none below 1280.
    private func lowering(_ zone: String, to bytes: Int) -> String {
        guard bytes >= 1280 else { return "" }
        let setting = zone == "default" ? "mtu: \(bytes)" : "zones: { \(zone): { mtu: \(bytes) } }"
        guard hosts.allSatisfy({ $0.stage != .new }) else {
            return ", or set \(setting) in the manifest, and test it: selvage doctor --mtu \(bytes) ..."
        }
        return ", or lower the cluster's MTU: echo '{ \(setting), tenants: {} }' | selvage apply -"
    }

    private mutating func summarizePaths() {
        let paths = hosts.flatMap(\.paths)
        let tunnels = paths.flatMap(\.tunnels)
        let sizes = tunnels.compactMap(\.sizing?.bytes)
        let kind = tunnels.allSatisfy { $0.encryptedPort != nil } ? "encrypted " : ""
        let counts: [(check: Check, count: Int, text: String)] = [
            (.tcp, paths.count { $0.peerPort?.outcome == .open }, "TCP reaches the peer port"),
            (.api, paths.count { $0.apiPort?.outcome == .open }, "TCP reaches the API"),
            (.udp, paths.count { ($0.datagrams?.bytes ?? 0) > 0 }, "UDP reaches the peer port"),
            (.tunnel, tunnels.count { ($0.probes?.bytes ?? 0) > 0 }, kind + "tunnel packets arrive"),
            (.mtu, sizes.count, "full-size packets of \(sizes.min() ?? 0) bytes pass"),
        ]
        for (check, count, text) in counts where count > 0 {
            summaries[check] = "\(text) in \(Self.counted(count, "direction"))"
        }
    }
}

extension TunnelFacts {
    /// The finished search that tells which size passes.
    fileprivate var sizing: Passage? { [probes, pings].compactMap(\.self).first { ($0.measured ?? 0) > 0 } }

    /// Whether probes arrive from another address than the tunnel's.
    fileprivate var isTranslated: Bool { probes?.source.map { local != nil && $0 != local } ?? false }
}

extension PortTrial.Outcome {
    fileprivate var words: String {
        switch self {
        case .open: "are accepted"
        case .refused: "are refused"
        case .silent: "time out"
        case .unreachable: "have no route"
        }
    }
}
