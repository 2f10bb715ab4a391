// SPDX-License-Identifier: Apache-2.0
import Gossip
import Wire

extension PeerID {
    /// The node's number in stamps. If two nodes share one, reports count their rows together, the order of rows that both create in
    /// the same millisecond is undefined, and an announced VIP's replies may leave by either.
    package var stampOrigin: UInt16 { UInt16(truncatingIfNeeded: mix(value, 0x9e37_79b9_7f4a_7c15)) }
}
