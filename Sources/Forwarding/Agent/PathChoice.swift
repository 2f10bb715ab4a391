// SPDX-License-Identifier: Apache-2.0
import Gossip
import Topology

/// Choice of the tunnels that packets use, made from the state of all tunnels.
struct PathChoice: Equatable {
    /// Hosts that answer on no tunnel.
    var dead: Set<String> = []
    /// Tunnels that packets avoid: broken ones, and those of unknown state while another tunnel to the same host works. For a dead host,
    /// the tunnel that worked last stays in use: if only its node died, its datapath may still forward.
    var avoided: Set<TunnelPath> = []
    /// Detours to hosts of which some addresses are down and another one works.
    var detours: [String: Detour] = [:]

    init() {}

    /// - Parameter ways: of each tunnel its host, its state, and the time of the last change.
    init(_ ways: [(host: String, path: TunnelPath, state: PathState, since: UInt64)]) {
        for (host, ways) in Dictionary(grouping: ways, by: \.host) {
            let working = ways.filter { $0.state == .up }
            if working.isEmpty {
                let down = ways.filter { $0.state == .down }
                guard down.count == ways.count else {
                    avoided.formUnion(down.map(\.path))
                    continue
                }
                dead.insert(host)
                let last = ways.max { ($0.since, $1.path) < ($1.since, $0.path) }?.path
                avoided.formUnion(down.map(\.path).filter { $0 != last })
                continue
            }
            avoided.formUnion(ways.filter { $0.state != .up }.map(\.path))
            let down = ways.filter { $0.state == .down }
            guard !down.isEmpty, let way = working.map(\.path).min() else { continue }
            var detour = Detour()
            detour.address = way.remote
            // Another tunnel may reach the same address.
            detour.down = Set(down.map(\.path.remote)).subtracting(working.map(\.path.remote))
            if !detour.down.isEmpty { detours[host] = detour }
        }
    }
}
