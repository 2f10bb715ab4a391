// SPDX-License-Identifier: Apache-2.0

/// Detects changes of links and IPv4 addresses in the network namespace where it was opened.
package struct LinkMonitor: Sendable {
    private let socket: NetlinkSocket
    /// Readable when something changed.
    package var descriptor: Int32 { socket.descriptor }

    /// Size of the receive buffer, bytes: room for some thousand links that appear at once.
    private static let receiveBuffer: Int32 = 32 << 20

    package init() throws {
        socket = try NetlinkSocket(protocol: 0)
        socket.setReceiveBuffer(Self.receiveBuffer)
        try socket.join(group: 1)  // RTNLGRP_LINK
        try socket.join(group: 5)  // RTNLGRP_IPV4_IFADDR
    }

    /// Discards all notifications, so that many changes cause one check. Their contents can't be relied on, because some may be lost.
    package func drain() { _ = try? socket.drain { _ in } }
}
