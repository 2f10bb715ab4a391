// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// Sends IGMP and MLD queries to the machines of a bridge that has no multicast router.
package struct GroupQuerier: Sendable {
    package let mac: MACAddress
    /// Source of IPv4 queries: a router's address on the bridge, or the bridge's own; all zeros: there is none. Some machines don't
    /// answer queries from 0.0.0.0.
    package let address: IPv4Address

    /// Prefix of the MACs of all queriers. It shows that a query which returns through a machine isn't a router's.
    private static let prefix: UInt64 = 0x0e67_7100_0000

    /// - Parameter answered: the bridge's own addresses.
    init(_ bridge: Bridge, _ routers: [DHCPProgram.RouterPort], answered: [IPAddress]) {
        mac = MACAddress(bits: GroupQuerier.prefix | stableHash("multicast \(bridge.path)") & 0xff_ffff)
        func lowest(_ addresses: [IPAddress]) -> UInt32? { addresses.compactMap { $0.v4?.bits }.min() }
        let ofRouters = routers.flatMap { $0.addresses.map(\.address) }
        address = IPv4Address(bits: lowest(ofRouters) ?? lowest(answered) ?? 0)
    }

    /// Whether a MAC belongs to the querier of any bridge.
    package static func isOwn(_ mac: MACAddress) -> Bool { mac.bits & ~0xff_ffff == prefix }

    /// Makes a query for the machines behind a port.
    ///
    /// - Parameters:
    ///   - group: `nil`: a general query.
    ///   - vlan: the VLAN to query. ``address`` is valid outside VLANs only.
    ///   - count: number of earlier queries to the port.
    package func query(
        _ family: AddressFamily, group: IPAddress? = nil, vlan: UInt16, at port: PortRecord, after count: Int
    ) -> [UInt8] {
        // An outside router that receives a query from a lower address stops querying (RFC 3376 section 6.6.2), and we would never
        // learn of it. So the first two queries come from 0.0.0.0.
        let isAlone = count >= 2
        return Frame.groupQuery(
            from: mac, family, source: vlan == 0 && isAlone ? address : IPv4Address(bits: 0), group: group,
            tenths: GroupTimes.answer, interval: GroupTimes.interval)
    }
}
