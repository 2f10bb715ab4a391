// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// A machine that asks a service of its bridge, with addresses and ports of both ends.
package struct BridgeClient: Sendable, Hashable {
    /// The services that take connections.
    package enum Service: Sendable { case names, metadata }

    package var tenant: Tag
    /// The port that the machine is behind.
    package var port: Tag
    var mac: MACAddress
    var serverMAC: MACAddress
    package var address: IPAddress
    package var serverAddress: IPAddress
    /// The machine's UDP or TCP port.
    var sourcePort: UInt16
    package var service = Service.names
    /// Whether the server is one of the port's `dnsProxy`, and not the bridge's own.
    var isRelayed = false

    /// Frame with a TCP segment of the server. Metadata has a hop limit of 1, so a machine can't route it on to
    /// its containers.
    package func frame(_ segment: TCPSegment) -> [UInt8] {
        Frame.tcp(
            etherSource: serverMAC, etherDestination: mac, source: serverAddress, destination: address,
            sourcePort: service == .names ? DNSQuery.port : Metadata.port, destinationPort: sourcePort,
            sequence: segment.sequence,
            acknowledgement: segment.acknowledgement, flags: UInt8(truncatingIfNeeded: segment.flags),
            window: segment.window, maximumSegmentSize: segment.maximumSegmentSize, ttl: service == .names ? 64 : 1,
            data: segment.data)
    }
}

/// A TCP segment from a machine to a service of its bridge. Answers depend on earlier segments, so the agent keeps the
/// connections. Few verdicts have a segment: as a class it takes one word of each.
package final class BridgeSegment: Sendable {
    package let segment: TCPSegment
    package let client: BridgeClient
    /// See ``NameQuestion/resolvers``.
    package let resolvers: [IPAddress]

    init(_ segment: TCPSegment, client: BridgeClient, resolvers: [IPAddress]) {
        (self.segment, self.client, self.resolvers) = (segment, client, resolvers)
    }
}
