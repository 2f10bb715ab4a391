// SPDX-License-Identifier: Apache-2.0
import Fabric
import Topology

/// Where client and server have to run for a connection to open.
enum Placement: String {
    case sameHost = "only on the same host"
    case differentHosts = "only between different hosts"
}

/// Decides rules with `sender: same-host`. Classes by host would multiply the work, so a probe that meets such a rule is repeated
/// in a second model, where it matches. The hosts of the two classes then tell which of the results apply.
final class PlacementProber {
    private let region: Region
    private let partition: Partition
    private let budget: Budget
    private lazy var together = ModelProber(region, partition, budget: budget, sharesHost: true)
    /// By class; `nil` stands for unbound ports.
    private lazy var hosts: [Set<String?>] = partition.ports.map { Set($0.map { region.whole.ports[$0]?.host }) }

    init(_ region: Region, _ partition: Partition, budget: Budget) {
        (self.region, self.partition, self.budget) = (region, partition, budget)
    }

    /// Completes the result of a probe between different hosts, and returns the gaps that this met.
    func complete(_ result: inout ProbeResult, of probe: FirstPacket, from client: Terminal) -> Set<Gap> {
        guard let sender = together.terminal(at: client.port.path) else { return [] }
        let local = together.send(probe, from: sender)
        let remote = exchange(&result.arrivals, with: [])
        result.narrow(by: local)
        for (placement, own, others) in [
            (Placement.differentHosts, remote, local.arrivals), (.sameHost, local.arrivals, remote),
        ] {
            let alsoReached = Set(others.map(\.at))
            for var arrival in own {
                let possible = placements(client.id, arrival.at)
                guard possible.contains(placement) else { continue }
                if possible.count > 1, alsoReached.contains(arrival.at) {
                    if placement == .sameHost { continue }
                } else if possible.count > 1 {
                    arrival.placement = placement
                }
                result.arrivals.append(arrival)
            }
        }
        return exchange(&together.gaps, with: [])
    }

    private func placements(_ client: TerminalID, _ server: TerminalID) -> [Placement] {
        // Packets leave by their sender's own host.
        if case .edge(let port) = server, port.isOutside { return [.sameHost] }
        if case .router = server { return [.differentHosts] }
        let (near, far) = (hosts(of: client), hosts(of: server))
        if !near.contains(nil), !far.contains(nil) {
            if near.isDisjoint(with: far) { return [.differentHosts] }
            if near.count == 1, near == far { return [.sameHost] }
        }
        return [.sameHost, .differentHosts]
    }

    private func hosts(of id: TerminalID) -> Set<String?> {
        switch id {
        case .machines(let number): hosts[number]
        case .server(let path), .edge(let path): [region.whole.ports[path]?.host]
        case .router: [nil]
        }
    }
}
