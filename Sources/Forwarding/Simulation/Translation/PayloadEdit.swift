// SPDX-License-Identifier: Apache-2.0
import Wire

/// Changes inside a packet that no flow can make: an ICMP query's identifier, and what an ICMP error quotes. The agent makes them
/// before the datapath changes the headers.
package struct PayloadEdit: Sendable, Hashable {
    /// New identifier of the ICMP query.
    package var queryID: UInt16?
    /// New addresses, ports and identifier of the packet that an ICMP error quotes.
    package var quoted: EmbeddedPacket.Identity?

    /// Changes a frame and its ICMP checksum.
    package func apply(to frame: inout [UInt8]) {
        frame.withUnsafeMutableBytes { bytes in
            var layout = PacketLayout()
            let key = FlowKey(parsing: UnsafeRawBufferPointer(bytes).bytes, layout: &layout)
            guard layout.transport != 0 else { return }
            let network = Int(layout.network)
            let end = network + layout.networkLength
            if let queryID {
                let identity = EmbeddedPacket.Identity(
                    source: key.ipSource, destination: key.ipDestination, queryID: queryID)
                EmbeddedPacket(bytes, from: network, to: end).write(identity)
            }
            if let quoted, bytes.count >= Int(layout.transport) + 8 {
                EmbeddedPacket(
                    bytes, from: Int(layout.transport) + 8, to: end, outerChecksum: Int(layout.transport) + 2
                ).write(quoted)
            }
        }
    }
}
