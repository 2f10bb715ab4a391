// SPDX-License-Identifier: Apache-2.0

/// Where a new rule would allow a dropped packet, and the packet as that rule would see it.
package struct TraceDenial: Codable, Sendable {
    /// A connection as its client opens it, before any NAT.
    package struct Connection: Codable, Sendable {
        /// The client's port, or `TENANT/ROUTER/outside` for a client of a published port.
        package var from: String
        package var `protocol`: String
        package var source: String
        package var destination: String
        package var port: UInt16?
        /// The DNS names for which the client has resolved the destination.
        package var names: [String]?

        package init(from: String, protocol: String, source: String, destination: String, port: UInt16?) {
            self.from = from
            self.protocol = `protocol`
            self.source = source
            self.destination = destination
            self.port = port
        }
    }

    /// `in` or `out` of a security group, or `rules` of a chain.
    package var list: String
    /// The chain, or the security groups that could take the rule, the smallest group first.
    package var objects: [String]
    /// The ID of the rule that dropped the packet.
    package var rule: String
    package var `protocol`: String
    package var source: String
    package var destination: String
    /// The destination port.
    package var port: UInt16?
    package var icmpType: UInt16?
    /// A DNS name for which the sender has resolved the destination, or the name in a blocked query.
    package var domain: String?
    /// Set if the packet is a DNS query for ``domain``, so that the service behind the name is unknown.
    package var isQuery: Bool?
    /// The connection that the packet opens, for `/v1/allow`. Absent for a blocked DNS query.
    package var connection: Connection?

    package init(list: String, objects: [String], rule: String, protocol: String, source: String, destination: String) {
        self.list = list
        self.objects = objects
        self.rule = rule
        self.protocol = `protocol`
        self.source = source
        self.destination = destination
    }
}
