// SPDX-License-Identifier: Apache-2.0
import FoundationEssentials
import Gateway
import HostSide
import Linux
import Log
import Netlink
import Store
import Topology
import Wire

/// Carries out what ``VIPService`` decides. Sockets, threads and the routing daemon exist only while they are needed.
struct VIPAnnouncer {
    private let host: String
    private let configuration: NodeConfiguration
    private var responders: [NeighborResponder.Place: NeighborResponder] = [:]
    private var healthPorts: HealthPortServer?
    private var disputed: Set<IPAddress> = []
    private(set) var daemon: HostBGPDaemon?
    /// At first, the addresses of the node's last run.
    private(set) var held: Set<IPAddress>

    init(host: String, configuration: NodeConfiguration) {
        (self.host, self.configuration) = (host, configuration)
        let text = Files.text(of: configuration.heldVIPsFile, limit: 1 << 20) ?? ""
        held = Set(text.split(separator: "\n").compactMap { IPAddress(String($0)) })
    }

    var answered: Set<IPAddress> { Set(responders.values.flatMap(\.answered)) }

    /// - Parameter renewsAll: whether another host may have announced the addresses unnoticed.
    mutating func announceOnLAN(_ election: VIPElection, links: [IPAddress: RouteNetlink.Link], renewsAll: Bool)
        -> [Alarm]
    {
        let renewing = renewsAll ? election.held : disputed.symmetricDifference(election.disputed)
        disputed = election.disputed
        record(election.held)
        var wanted: [NeighborResponder.Place: [IPAddress]] = [:]
        for address in held.union(election.probed) {
            guard let link = links[address], let mac = link.mac else { continue }
            wanted[.init(index: link.index, name: link.name, mac: mac, family: address.family), default: []].append(
                address)
        }
        for place in responders.keys where wanted[place] == nil { responders.removeValue(forKey: place)?.close() }
        return wanted.compactMap { place, addresses in
            do {
                responders[place] = try responders[place] ?? NeighborResponder(place)
                try responders[place]?.set(
                    held: addresses.filter(held.contains), probed: addresses.filter(election.probed.contains),
                    renewing: renewing)
                return nil
            } catch {
                return Alarm(
                    .vip, about: place.name, "VIPs aren't announced on \(place.name): \(error)", remedy: "fix the cause"
                )
            }
        }
    }

    private mutating func record(_ now: Set<IPAddress>) {
        if now == held { return }
        for (verb, addresses) in [("announces", now.subtracting(held)), ("no longer announces", held.subtracting(now))]
        where !addresses.isEmpty {
            let list = addresses.sorted().prefix(16).map(\.description).joined(separator: " ")
            Log.gateway.info(
                "the host \(verb) VIPs on its LAN", metadata: ["addresses": "\(list)", "count": "\(addresses.count)"])
        }
        held = now
        DroppedErrors.attempt("VIPs may move when the node restarts") {
            try now.map { "\($0)\n" }.joined().write(
                toFile: configuration.heldVIPsFile, atomically: false, encoding: .utf8)
        }
    }

    mutating func announce(_ addresses: Set<IPAddress>, by settings: HostBGP?) -> [Alarm] {
        func failure(_ reason: String, _ remedy: String) -> [Alarm] {
            [Alarm(.vip, about: "bgp", "VIPs aren't announced by BGP: \(reason)", remedy: remedy)]
        }
        guard let settings else {
            daemon.take()?.close(keepingRoutes: false)
            return []
        }
        guard configuration.underlay == nil else {
            return failure(
                "the host's BGP sessions belong to its routed underlay", "leave this host out of the VIPs' hosts")
        }
        do {
            daemon =
                try daemon
                ?? HostBGPDaemon(settings, announcing: addresses, host: host, directory: configuration.uplinkFiles)
        } catch { return failure("\(error)", "fix the cause") }
        daemon?.set(settings, announcing: addresses)
        return []
    }

    /// - Parameter reserved: the node's own ports, at which it may not listen yet.
    mutating func serve(_ endpoints: [UInt16: Int], reserved: [UInt16]) -> [Alarm] {
        if endpoints.isEmpty {
            healthPorts.take()?.close()
            return []
        }
        var failures: [UInt16: String]
        do {
            healthPorts = try healthPorts ?? HealthPortServer()
            let served = endpoints.filter { !reserved.contains($0.key) }
            failures = healthPorts?.set(served.mapValues { .endpoints($0) }) ?? [:]
        } catch { failures = endpoints.mapValues { _ in "\(error)" } }
        for port in reserved where endpoints[port] != nil { failures[port] = "the node itself uses it" }
        return failures.sorted { $0.key < $1.key }.prefix(16).map {
            Alarm(
                .vip, about: "port \($0)", "health port \($0) isn't served: \($1)",
                remedy: "free the port, or change the VIP's healthPort")
        }
    }

    /// Neighbors and BGP peers keep sending to the host, because the node may only be restarting.
    func stop() {
        for responder in responders.values { responder.close() }
        healthPorts?.close()
        daemon?.close(keepingRoutes: true)
    }
}
