// SPDX-License-Identifier: Apache-2.0
import Machines
import Topology
import Wire

/// Compares a guest's addresses with its bridge's subnets. Automatic addresses follow the subnets of their family, also while the
/// guest runs.
struct GuestAddresses {
    /// The addresses that the port should have. A family that is missing needs a free address.
    private(set) var kept: [InterfaceAddress] = []
    private(set) var areCurrent = true

    init(of port: Port, _ nic: GuestNIC, on bridge: Bridge) {
        let networks = bridge.networks
        if networks.isEmpty { return }
        let slaac = Self.slaacAddress(of: nic, on: bridge)
        func network(of own: InterfaceAddress) -> Prefix? { networks.first { $0.contains(own.address) } }
        // A running guest can't give up a declared or static address, even if its subnet is gone.
        func isFixed(_ own: InterfaceAddress) -> Bool {
            (port.host != nil || network(of: own) != nil)
                && (nic.addresses.contains(own.address) || bridge.declaredAddresses.contains(own.address))
        }
        func isGenerated(_ own: InterfaceAddress) -> Bool {
            own.address.family == .ipv6 && own.address.low == nic.mac.map { IPv6Address.linkLocal(for: $0).low }
                || AddressPool.isFirstChoice(own, of: port.path.name)
        }
        for own in port.addresses where own != slaac {
            let family = own.address.family
            let isObsolete =
                if network(of: own) != nil {
                    // The guest can't learn a generated address once it makes its own.
                    family == .ipv6 && slaac != nil && AddressPool.isFirstChoice(own, of: port.path.name)
                } else {
                    // Operators may give a guest further addresses, outside the subnets.
                    isGenerated(own)
                        || networks.contains { $0.family == family }
                            && !port.addresses.contains { $0.address.family == family && network(of: $0) != nil }
                }
            if !isObsolete || isFixed(own) { kept.append(own) }
        }
        if let slaac, port.addresses.contains(slaac) || !kept.contains(where: { $0.address.family == .ipv6 }) {
            kept.append(slaac)
        }
        areCurrent =
            Set(kept) == Set(port.addresses)
            && networks.allSatisfy { network in kept.contains { $0.address.family == network.family } }
    }

    /// Without stateful DHCPv6, a guest makes its address from its MAC.
    private static func slaacAddress(of nic: GuestNIC, on bridge: Bridge) -> InterfaceAddress? {
        guard let mac = nic.mac, let prefix = bridge.advertised.map(\.prefix).first(where: { $0.length == 64 }),
            bridge.networks.contains(where: { $0.family == .ipv6 }),
            !bridge.dhcp.contains(where: { $0.subnet.family == .ipv6 && !$0.isStateless })
        else { return nil }
        let address = IPAddress(high: prefix.address.high, low: IPv6Address.linkLocal(for: mac).low, family: .ipv6)
        return InterfaceAddress(address, length: 64)
    }
}
