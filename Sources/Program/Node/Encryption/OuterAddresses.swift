// SPDX-License-Identifier: Apache-2.0
import Netlink
import Store
import Wire

/// The addresses around encrypted packets. They are the tunnel addresses, unless the host is behind NAT.
struct OuterAddresses {
    private let route: RouteNetlink
    /// The addresses on the host's interfaces.
    let present: Set<IPAddress>

    init() throws {
        route = try RouteNetlink()
        present = Set(try route.addresses().map(\.own))
    }

    /// The address on this host that stands for its tunnel address.
    func local(for tunnelAddress: IPAddress, toward remote: IPAddress) throws -> IPAddress {
        present.contains(tunnelAddress) ? tunnelAddress : try route.source(toward: remote)
    }

    /// The address of the NAT through which another node reaches this one; `nil` if there is none, or if both are behind it.
    ///
    /// - Parameters:
    ///   - own: the peer address of this node.
    ///   - other: that of the other node.
    func translated(own: String, for other: String) -> IPAddress? {
        guard let host = splitAddress(own)?.host, host != splitAddress(other)?.host else { return nil }
        return IPAddress(host).flatMap { present.contains($0) ? nil : $0 }
    }
}
