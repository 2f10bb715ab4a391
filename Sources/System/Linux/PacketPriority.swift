// SPDX-License-Identifier: Apache-2.0

/// Priorities (`SO_PRIORITY`) that put packets into Selvage's queues, on hosts that guarantee rates.
package enum PacketPriority {
    /// Upper half of the handles of these queues.
    package static let major: UInt32 = 0x5e1f
    /// The queue for connections between nodes. Among machines' packets, a flood would starve elections and changes.
    package static let nodesQueue: UInt16 = 0xfffd
    package static let ofNodes = major << 16 | UInt32(nodesQueue)
}
