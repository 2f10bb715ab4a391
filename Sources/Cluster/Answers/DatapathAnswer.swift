// SPDX-License-Identifier: Apache-2.0
import Topology

/// Ports and counters of a datapath.
package struct DatapathAnswer: Codable, Sendable {
    /// `kernel` or `userspace`.
    package var kind: String
    package var ports: [Port]
    /// Names and values, in display order.
    package var counters: [[String]]
    /// Reasons and numbers of dropped packets, most frequent first.
    package var drops: [[String]]

    /// A port of the datapath.
    package struct Port: Codable, Sendable {
        package var number: UInt32
        /// Name of the interface or tunnel.
        package var name: String
        package var bound: String?
        package var receivedPackets: UInt64
        package var receivedBytes: UInt64
        package var sentPackets: UInt64
        package var sentBytes: UInt64
        package var sendErrors: UInt64
        /// Packets lost because they arrived faster than they were read.
        package var receiveDrops: UInt64
        /// A problem with the interface, if there is one.
        package var warning: String?

        package init(
            number: UInt32, name: String, bound: String? = nil, receivedPackets: UInt64, receivedBytes: UInt64,
            sentPackets: UInt64, sentBytes: UInt64, sendErrors: UInt64, receiveDrops: UInt64, warning: String? = nil
        ) {
            self.number = number
            self.name = name
            self.bound = bound
            self.receivedPackets = receivedPackets
            self.receivedBytes = receivedBytes
            self.sentPackets = sentPackets
            self.sentBytes = sentBytes
            self.sendErrors = sendErrors
            self.receiveDrops = receiveDrops
            self.warning = warning
        }
    }

    package init(kind: String, ports: [Port], counters: [[String]], drops: [[String]]) {
        self.kind = kind
        self.ports = ports
        self.counters = counters
        self.drops = drops
    }
}

extension DatapathAnswer {
    /// Whether a pair of name and value counts packets or requests that this host couldn't handle.
    package static func isTrouble(_ row: [String]) -> Bool {
        row[1] != "0" && ReleasedText.failureCounters.contains(row[0])
    }
}
