// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// A machine's DNS query.
package struct NameQuestion: Sendable {
    package var query: DNSQuery
    /// Servers to ask for names that the bridge doesn't know, in order.
    package var resolvers: [IPAddress]
    package var client: BridgeClient
    /// The query's TCP connection, identified by the server's initial sequence number; `nil`: the query came by UDP.
    package var connection: UInt32?

    package init(query: DNSQuery, resolvers: [IPAddress], client: BridgeClient, connection: UInt32? = nil) {
        (self.query, self.resolvers, self.client, self.connection) = (query, resolvers, client, connection)
    }

    /// Frame with an answer by UDP.
    package func frame(_ answer: [UInt8]) -> [UInt8] {
        Frame.udp(
            etherSource: client.serverMAC, etherDestination: client.mac, source: client.serverAddress,
            destination: client.address, sourcePort: DNSQuery.port, destinationPort: client.sourcePort, data: answer)
    }
}
