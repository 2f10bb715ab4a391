// SPDX-License-Identifier: Apache-2.0
import Wire

/// A lease of an address.
package struct Lease: Sendable, Hashable {
    /// Identity of the machine; 0: none, and the address isn't leased to any.
    package var client: UInt64
    /// Lifetime of the lease, seconds.
    package var seconds: UInt32

    /// The lifetime of a lease that only holds an address for a client while a probe looks for another user.
    package static let probeSeconds: UInt32 = 29
    /// While a bridge has a lease of this address, it may have workloads whose leases are unknown, as after a restore.
    package static let uncertaintyMark = Prefix.all(.ipv4).address

    /// The lifetime that marks a lease from a snapshot, until its client shows that it still has the address.
    package static func restoredSeconds(for seconds: UInt32) -> UInt32 { seconds + 1 }

    /// Whether a client has been given the address.
    package var isGranted: Bool { client != 0 && seconds != Self.probeSeconds }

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

/// A lease with its place in the table. `ends` is on the monotonic clock, nanoseconds.
package typealias LeaseRow = (address: IPAddress, bridge: Tag, lease: Lease, port: Tag, ends: UInt64)

extension Tag {
    /// A leasable address. No flow depends on its lease.
    package static func lease(_ address: IPAddress, bridge: Tag) -> Tag {
        Tag(bits: mix(address.high ^ bridge.bits, address.low ^ 0xd4c9_0000_0000_001d))
    }
}
