// SPDX-License-Identifier: Apache-2.0
import Store
import Topology
import Wire

/// The tunnels that a change demands of one host.
package struct TunnelDemand: Codable, Sendable {
    /// The families in which it has to begin to encrypt.
    private var hasIPv4: Bool
    private var hasIPv6: Bool
    /// The zones in which its encrypted tunnels are to become clear.
    package var clearZones: [String]

    fileprivate init(encrypting families: Set<AddressFamily>, clearZones: [String]) {
        hasIPv4 = families.contains(.ipv4)
        hasIPv6 = families.contains(.ipv6)
        self.clearZones = clearZones
    }

    package var families: Set<AddressFamily> { Set((hasIPv4 ? [.ipv4] : []) + (hasIPv6 ? [.ipv6] : [])) }
}

/// Changes of hosts and zones.
extension Draft {
    /// The topology with the changed hosts and zones; `nil` if there are none.
    private var withNewUnderlay: Topology? {
        var after: Topology?
        for (key, object) in changed where key.kind == Host.kind || key.kind == TunnelZone.kind {
            after = after ?? topology
            after?[key] = object
        }
        return after
    }

    /// See ``HostDemands/encryption``.
    var newEncryption: [String: TunnelDemand] {
        guard let after = withNewUnderlay else { return [:] }
        return after.hosts.compactMapValues { host in
            let new = after.encryptedFamilies(of: host.name).subtracting(topology.encryptedFamilies(of: host.name))
            let clear = host.tunnelAddresses.keys.filter { zone in
                topology.zones[zone]?.step == .on && after.zones[zone]?.encrypts == false
                    && topology.hosts[host.name]?.tunnelAddresses[zone] == host.tunnelAddresses[zone]
            }
            return new.isEmpty && clear.isEmpty ? nil : TunnelDemand(encrypting: new, clearZones: clear)
        }
    }

    func refuseUselessTunnels() throws(APIError) {
        guard let problems = withNewUnderlay?.tunnelProblems(since: topology), !problems.isEmpty else { return }
        throw APIError(.invalid, problems)
    }
}
