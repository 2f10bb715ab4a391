// SPDX-License-Identifier: Apache-2.0

/// Numbers of packets, and of their bytes from the Ethernet header on.
package struct Amount: Sendable, Equatable, Codable {
    package var packets: UInt64
    package var bytes: UInt64

    package init(packets: UInt64 = 0, bytes: UInt64 = 0) {
        self.packets = packets
        self.bytes = bytes
    }

    package static func + (a: Amount, b: Amount) -> Amount {
        Amount(packets: a.packets &+ b.packets, bytes: a.bytes &+ b.bytes)
    }
    package static func += (a: inout Amount, b: Amount) { a = a + b }
}
