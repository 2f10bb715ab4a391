// SPDX-License-Identifier: Apache-2.0
import Gateway
import HashTreeCollections
import Store
import Topology
import Wire

extension AnnouncementPolicy {
    /// The other hosts whose uplinks have peers of all address families that an uplink has.
    package static func rivals(of path: PortPath, in topology: Topology) -> [String: Rival] {
        guard let port = topology.ports[path], case .exterior(let own, _) = port.attachment else { return [:] }
        func families(_ ports: [Port]) -> Set<AddressFamily> {
            Set(ports.flatMap { $0.uplink?.peers ?? [] }.flatMap(\.families))
        }
        func hasMachines(_ host: String) -> Bool {
            topology.ports.bound(to: host).values.joined().contains { path in
                topology.ports[path].map { $0.uplink == nil && !$0.isMonitor && !path.isDaemon } ?? false
            }
        }
        let isEmpty = !hasMachines(own)
        var rivals: [String: Rival] = [:]
        for (host, ports) in topology.uplinks(of: path.device) where host != own {
            // The families of a snippet aren't known.
            let hasSnippet = ports.contains { $0.uplink?.snippet != nil }
            guard hasSnippet || families(ports).isSuperset(of: families([port])) else { continue }
            rivals[host] = Rival(
                uplinks: Set(ports.map(\.path.description)), servesMore: isEmpty && hasMachines(host),
                isDrained: topology.isDrained(host))
        }
        return rivals
    }
}

extension AnnouncementPolicy.Reason {
    /// The alarm of an uplink that steps back for this reason.
    func alarm(_ path: PortPath, isLastResort: Bool) -> Alarm {
        let hosts = rivals.joined(separator: ", ")
        let what = isLastResort ? "is only a last resort behind" : "withdraws its routes in favor of"
        let lacking =
            switch lack {
            case .tunnels: "all tunnels of this host are down"
            case .leader: "this host has no leader"
            case .permission: "this host is drained"
            }
        let remedy =
            switch (lack, isConfirmed) {
            case (.permission, _): "selvage undrain"
            case (.tunnels, true): "see selvage tunnels, and open the tunnels' port in the firewalls"
            case (.leader, true): "see selvage cluster status, and open the nodes' TCP port in the firewalls"
            case (_, false): "restore connectivity to the other hosts; if they are off, start them"
            }
        return Alarm(
            .withdrawn, about: "\(path)", "uplink \(path) \(what) \(hosts), because \(lacking)", remedy: remedy)
    }
}
