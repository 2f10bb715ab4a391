// SPDX-License-Identifier: Apache-2.0
import Wire

/// The zones that sent encrypted at a revision. A node keeps this beside its state, because it may begin with an older
/// topology: after a power cut, or while it reads the log for the first time.
package struct EncryptedZones: Codable, Sendable, Equatable {
    package var revision: UInt64
    /// The exceptions. Zones that were deleted by then aren't among them.
    package var clear: [String]
    /// Whether one of them still accepted clear packets, so that a later revision has to be noted.
    package var isSwitching = false

    /// Of a cluster that is founded with encryption.
    package static let fromFounding = EncryptedZones(revision: 1, clear: [])

    /// Encrypts these zones in a topology that is older.
    package func enforce(in topology: inout Topology) {
        guard topology.revision < revision else { return }
        for name in topology.zones.keys where !clear.contains(name) { topology.zones[name]?.encryptAtOnce() }
    }
}

extension Topology {
    /// `nil` if there are none.
    package var encryptedZones: EncryptedZones? {
        let clear = zones.values.filter { $0.carrier != .esp }.map(\.name).sorted()
        if clear.count == zones.count { return nil }
        return EncryptedZones(
            revision: revision, clear: clear, isSwitching: zones.values.contains { $0.step == .sending })
    }

    /// The families in which a host has to encrypt.
    package func encryptedFamilies(of host: String) -> Set<AddressFamily> {
        Set((hosts[host]?.tunnelAddresses ?? [:]).filter { zones[$0.key]?.encrypts == true }.values.map(\.family))
    }

    /// Tunnel addresses that can't work, unless `old` had them too. Earlier versions stored some, so the log accepts them.
    package func tunnelProblems(since old: Topology) -> [Problem] {
        if hosts == old.hosts, zones == old.zones { return [] }
        let known = old.tunnelProblems
        return tunnelProblems.filter { !known.contains($0) }
    }

    private var tunnelProblems: [Problem] {
        var found: [Problem] = []
        var owners: [IPv4Address: IPAddress] = [:]
        var families: [String: Set<AddressFamily>] = [:]
        for host in hosts.values.sorted(by: { $0.name < $1.name }) {
            for (zone, address) in host.tunnelAddresses.sorted(by: { $0.key < $1.key }) {
                if zones[zone]?.encrypts == true {
                    families[zone, default: []].insert(address.family)
                } else if address.family == .ipv6 {
                    found.add(
                        host.name, "has the tunnel address \(address), but only encrypted tunnels support IPv6",
                        remedy: "use encrypt: true in the zone \(zone), or an IPv4 address")
                }
                if address.v6?.isLinkLocal == true {
                    found.add(host.name, "\(address) is link-local", remedy: "use a global or unique local address")
                }
                if let other = owners.updateValue(address, forKey: address.innerTunnelAddress), other != address {
                    found.add(host.name, "\(address) has the same hash as \(other)", remedy: "use another address")
                }
            }
        }
        for zone in families.filter({ $0.value.count > 1 }).keys.sorted() {
            found.add(
                "zone \(zone)", "would mix IPv4 and IPv6 hosts, which have no tunnel to each other",
                remedy: "give all its hosts tunnel addresses of one family")
        }
        return found
    }
}

extension IPAddress {
    /// The address that stands for this tunnel address in flows, and inside encrypted packets. For IPv6 it is a hash in
    /// the reserved 240.0.0.0/5. All versions must compute the same.
    package var innerTunnelAddress: IPv4Address {
        v4 ?? IPv4Address(bits: 0xf000_0000 | UInt32(stableHash(description) >> 37))
    }
}
