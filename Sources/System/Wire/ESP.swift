// SPDX-License-Identifier: Apache-2.0

/// The packets of encrypted tunnels: VXLAN in ESP (RFC 4303), in UDP (RFC 3948).
///
///     IP, UDP, SPI, sequence number, IV, encrypted[IPv4, UDP, VXLAN, frame, padding, its length, 4], tag
package enum ESP {
    /// SPI, lower half of the sequence number, and IV, bytes.
    package static let headerLength = 16
    /// The encrypted headers of IPv4 and UDP, bytes.
    package static let innerHeadersLength = 28
    /// The padding's length and the next header, bytes.
    package static let trailerLength = 2
    package static let tagLength = 16

    /// The largest VXLAN packet, from its header on, that fits into so many bytes of UDP payload.
    package static func room(in payload: Int) -> Int {
        (payload - headerLength - tagLength) / 4 * 4 - trailerLength - innerHeadersLength
    }

    /// A host's UDP port for encrypted tunnels. It follows the peer port, so that hosts behind one NAT differ in both.
    package static func port(forPeerPort peer: Int) -> UInt16 { UInt16(clamping: peer < 65_534 ? peer + 2 : peer - 2) }
}
