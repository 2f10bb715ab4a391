// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// Addresses of one network that machines can lease.
package struct DHCPPool: Sendable {
    var ranges: [DHCPRange]
    /// Addresses in the ranges that aren't leased.
    var reserved: Set<IPAddress>
    /// Number of addresses in the ranges, ``reserved`` ones included.
    package let count: Int

    init(_ ranges: [DHCPRange], reserved: Set<IPAddress>) {
        self.ranges = ranges
        self.reserved = reserved
        count = ranges.reduce(0) { $0 + $1.count }
    }

    /// The address at an index below ``count``.
    package func address(_ index: Int) -> IPAddress? {
        var left = index
        for range in ranges {
            if left < range.count { return range.first.advanced(by: left) }
            left -= range.count
        }
        return nil
    }

    /// Whether an address may be leased.
    package func mayLease(_ address: IPAddress) -> Bool {
        ranges.contains { $0.first <= address && address <= $0.last } && !reserved.contains(address)
    }
}

/// Division of addresses among hosts. Each host leases from its own share first, so that two hosts don't lease one address at the
/// same time.
package struct AddressShare: Sendable {
    private let count: UInt64
    private let own: UInt64

    init(of local: String, among hosts: [String]) {
        count = UInt64(max(1, hosts.count))
        own = UInt64(hosts.sorted().firstIndex(of: local) ?? 0)
    }

    /// Whether an address is in this host's share, by its hash.
    package func isOwn(_ address: IPAddress) -> Bool {
        mix(address.high ^ address.low &* 0x9fb2_1c65_1e98_df25 | 1, 0x9e37_79b9_7f4a_7c15) >> 7 % count == own
    }
}
