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

    /// The hash of a DHCP client's MAC, and in security groups also of its port. ``client`` has it with the lowest bit set.
    package static func identity(of mac: MACAddress, _ family: AddressFamily, at port: Tag? = nil) -> UInt64 {
        let identity = mix(mac.bits | (family == .ipv4 ? 1 << 48 : 1 << 49), 0x9e37_79b9_7f4a_7c15)
        return port.map { mix(identity ^ $0.bits, 0x8ebc_6af0_9c88_c6e3) } ?? identity
    }
}

extension Tag {
    /// A leasable address. No flow depends on its lease.
    package static func lease(_ address: IPAddress, bridge: Tag) -> Tag {
        Tag(bits: mix(address.high ^ bridge.bits, address.low ^ 0xd4c9_0000_0000_001d))
    }
}
