// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// The addresses of a router's link that states none. Running workloads don't notice that their gateway has moved, so a derived
/// address stays for as long as it fits a subnet.
extension Bridge {
    /// For each subnet, a derived address of `old` that lies in it, or else its first address.
    package func gatewayAddresses(keeping old: [InterfaceAddress]) -> [InterfaceAddress] {
        let kept = old.compactMap(keptGateway)
        return subnets.filter { $0.length < $0.family.width - 1 }.map { subnet in
            kept.first { $0.network == subnet }
                ?? InterfaceAddress(subnet.address.advanced(by: 1), length: subnet.length)
        }
    }

    /// A derived address with the prefix length of the subnet that it lies in now; `nil` if it is neither.
    ///
    /// Ports don't record where their addresses came from. So an address counts as derived if it is the first of its own subnet,
    /// or of one with 16 or more addresses that the bridge may have had before.
    private func keptGateway(_ old: InterfaceAddress) -> InterfaceAddress? {
        let address = old.address
        let formerSubnet = Prefix(address, length: max(old.length, address.family.width - 4))
        guard address == formerSubnet.address.advanced(by: 1) else { return nil }
        let subnet = subnets.first { $0.contains(address) && $0.length < $0.family.width - 1 }
        return subnet.map { InterfaceAddress(address, length: $0.length) }
    }
}
