// SPDX-License-Identifier: Apache-2.0
import Wire

/// A lease of an address.
package struct Lease: Sendable, Hashable {
    /// Identity of the machine; 0: none, and the address isn't leased to any.
    package var client: UInt64
    /// Lifetime of the lease, seconds.
    package var seconds: UInt32

    package init(client: UInt64, seconds: UInt32) {
        self.client = client
        self.seconds = seconds
    }
}

extension Tag {
    /// A leasable address. No flow depends on its lease.
    package static func lease(_ address: IPAddress, bridge: Tag) -> Tag {
        Tag(bits: mix(address.high ^ bridge.bits, address.low ^ 0xd4c9_0000_0000_001d))
    }
}
