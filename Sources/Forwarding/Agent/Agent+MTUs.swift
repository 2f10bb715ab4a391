// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowState
import HostStack
import Linux
import Netlink
import Simulation
import Synchronization
import Topology
import Wire

/// Fills the ``MTUTable``. Both methods return the tags of the ports and hosts whose MTU has changed.
extension Agent {
    /// The kernel doesn't announce a path MTU that it has learned from an ICMP error, so routes are polled.
    private static let routeCheckNanoseconds: UInt64 = 2_000_000_000

    func readInterfaceMTUs(_ control: inout Control) -> Set<Tag> {
        guard let links = DroppedErrors.attempt("oversized packets are dropped without an error", LinkCache.table)
        else { return [] }
        var interfaces: [Tag: MTUTable.Interface] = [:]
        for (path, name) in control.interfaces where control.numbers[path] != nil {
            guard let link = links[name] else { continue }
            var mtu = EgressMTU(Int32(clamping: link.mtu))
            if let guest = links.guest(behind: link) {
                mtu.routed = min(mtu.routed, Int32(clamping: guest.mtu))
                if guest.kind != "tun" { mtu.bridged = mtu.routed }
            }
            interfaces[.port(path)] = .init(mtu: mtu, isOfWorkload: control.topology.ports[path]?.isOfWorkload == true)
        }
        let before = mtuReport(control)
        control.mtus.interfaces = interfaces
        if mtuReport(control) != before {
            control.nextRouteMTUCheck = 0
            mtuWaker.wake()
        }
        return control.mtus.update()
    }

    /// Reads the routes to other hosts and the reports of those hosts, and renews this host's report. Call it once a second.
    func followPathMTUs(_ control: inout Control) -> Set<Tag> {
        mtuWaker.drain()
        let now = monotonicNanoseconds()
        let peers = control.topology.hosts.keys.filter { $0 != host }
        let before = (control.mtus.narrowRoutes, control.mtus.received)
        if now >= control.nextRouteMTUCheck, !peers.isEmpty || !control.mtus.narrowRoutes.isEmpty {
            control.nextRouteMTUCheck = now + Self.routeCheckNanoseconds
            control.mtus.narrowRoutes = findNarrowRoutes(to: peers.sorted(), control.topology)
            narrowRoutes.withLock { [routes = control.mtus.narrowRoutes] in $0 = routes }
            sendMTUReport(control, to: peers.map(Tag.host), now: now)
        }
        control.mtus.received = MTUTable.Report(ports: state.reportedPortMTUs())
        for peer in peers.map(Tag.host) {
            control.mtus.received.tunnels[peer] = state.reportedMTU(.tunnel(from: .host(host), to: peer))
        }
        return before == (control.mtus.narrowRoutes, control.mtus.received) ? [] : control.mtus.update()
    }

    private func findNarrowRoutes(to peers: [String], _ topology: Topology) -> [NarrowRoute] {
        let effect: StaticString = "a small underlay MTU goes unnoticed"
        guard let links = DroppedErrors.attempt(effect, LinkCache.table),
            let routes = DroppedErrors.attempt(effect, { try RouteNetlink() })
        else { return [] }
        return peers.flatMap { peer in
            topology.tunnels(from: host, to: peer).compactMap { tunnel in
                routes.pathMTU(to: tunnel.remote, from: tunnel.local, links).flatMap {
                    NarrowRoute(to: peer, in: tunnel.zone, family: tunnel.remote.family, routeMTU: $0)
                }
            }
        }
    }

    private func mtuReport(_ control: Control) -> MTUTable.Report {
        let zones = control.topology.hosts[host]?.tunnelAddresses.compactMap { name, address in
            control.topology.zones[name]?.overlayMTU(underlay: address.family)
        }
        return control.mtus.report(overlayMTU: zones?.max() ?? 0)
    }

    /// Also withdraws what no longer holds, even if an earlier run or a port's last host has reported it.
    private func sendMTUReport(_ control: Control, to peers: [Tag], now: UInt64) {
        let report = mtuReport(control)
        var entries = NewLogEntries()
        func send(_ mtu: Int32?, of subject: MTUSubject) {
            if mtu ?? state.reportedMTU(subject) != nil {
                state.report(mtu, of: subject, now: now, newEntries: &entries)
            }
        }
        let known = control.mtus.received.ports.keys.filter { control.mtus.interfaces[$0] != nil }
        for port in Set(report.ports.keys).union(known) { send(report.ports[port], of: .port(port)) }
        for peer in peers { send(report.tunnels[peer], of: .tunnel(from: peer, to: .host(host))) }
        if !entries.isEmpty { control.replication?.replicate(entries, first: [], now: now) }
    }
}
