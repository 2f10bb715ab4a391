// SPDX-License-Identifier: Apache-2.0

/// Flow state that a host knows.
package struct StateAnswer: Codable, Sendable {
    /// A tracked connection.
    package struct Connection: Codable, Sendable {
        /// The bridge or router that tracks the connection.
        package var zone: String
        /// The first packet: `tcp 10.0.0.1:1025 > 10.0.0.2:80`.
        package var connection: String
        /// For TCP `opening`, `open`, `closing` or `closed`; otherwise `unanswered` or `answered`.
        package var state: String
        /// Seconds since the last packet.
        package var idleSeconds: Double
        /// Seconds since the first packet.
        package var ageSeconds: Double
        /// Seconds until the entry expires if no packet follows.
        package var leftSeconds: Double

        package init(
            zone: String, connection: String, state: String, idleSeconds: Double, ageSeconds: Double,
            leftSeconds: Double
        ) {
            self.zone = zone
            self.connection = connection
            self.state = state
            self.idleSeconds = idleSeconds
            self.ageSeconds = ageSeconds
            self.leftSeconds = leftSeconds
        }
    }
    /// A connection with address translation.
    package struct Translation: Codable, Sendable {
        package var router: String
        /// The first packet as received: `tcp 10.0.0.1:1025 > 10.0.0.2:80`.
        package var connection: String
        /// The first packet after translation.
        package var becomes: String
        /// Same values as ``Connection/state``.
        package var state: String
        /// Seconds since the last packet.
        package var idleSeconds: Double
        /// Seconds since the first packet.
        package var ageSeconds: Double
        /// Seconds until the entry expires if no packet follows.
        package var leftSeconds: Double

        package init(
            router: String, connection: String, becomes: String, state: String, idleSeconds: Double, ageSeconds: Double,
            leftSeconds: Double
        ) {
            self.router = router
            self.connection = connection
            self.becomes = becomes
            self.state = state
            self.idleSeconds = idleSeconds
            self.ageSeconds = ageSeconds
            self.leftSeconds = leftSeconds
        }
    }
    /// Ports of an address that are leased to the host for source translation.
    package struct Ports: Codable, Sendable {
        package var router: String
        package var address: String
        /// Port ranges, such as `1024-1151`.
        package var ports: [String]
        /// Number of connections from this host that use these ports.
        package var used: Int

        package init(router: String, address: String, ports: [String], used: Int) {
            self.router = router
            self.address = address
            self.ports = ports
            self.used = used
        }
    }
    /// Limited in number, most recently used first.
    package var connections: [Connection]
    /// Total number.
    package var count: Int
    /// Entries rejected because the table was full.
    package var refused: UInt64
    /// Limited in number, most recently used first.
    package var translations: [Translation]? = []
    /// Total number.
    package var translationCount: Int? = 0
    /// Entries rejected because the table was full.
    package var translationsRefused: UInt64? = 0
    /// Ports leased to the host for source translation.
    package var ports: [Ports]? = []
    /// SNAT ports that are lent to workloads on any host. Limited in number.
    package var lent: [LentPorts]? = []
    /// Table usage by tenant.
    package var tenants: [Tenant]? = []
    /// DHCP leases, sorted by bridge and address.
    package var leases: [Lease]? = []
    /// Multicast memberships, sorted by bridge and group.
    package var groups: [Group]? = []

    /// A lent block or a loan.
    package struct LentPorts: Codable, Sendable {
        package var router: String
        package var address: String
        package var `protocol`: String
        /// Such as `33280-33407`, or `34816-35838 even`.
        package var ports: String
        /// The workload's address.
        package var client: String

        package init(router: String, address: String, protocol: String, ports: String, client: String) {
            (self.router, self.address, self.protocol) = (router, address, `protocol`)
            (self.ports, self.client) = (ports, client)
        }
    }

    /// A port with a member of a multicast group.
    package struct Group: Codable, Sendable {
        package var bridge: String
        /// 0: untagged.
        package var vlan: UInt16
        /// The group's address. `nil`: the port leads to a multicast router.
        package var group: String?
        /// The requested source address. `nil`: any source.
        package var source: String?
        package var port: String
        /// Seconds until the membership expires.
        package var leftSeconds: Double

        package init(
            bridge: String, vlan: UInt16, group: String? = nil, source: String? = nil, port: String, leftSeconds: Double
        ) {
            self.bridge = bridge
            self.vlan = vlan
            self.group = group
            self.source = source
            self.port = port
            self.leftSeconds = leftSeconds
        }
    }

    /// An address leased by a bridge's DHCP.
    package struct Lease: Codable, Sendable {
        package var bridge: String
        package var address: String
        /// The port from which the address was requested.
        package var port: String
        /// Whether a machine uses the address. If false, the address is blocked, because another device was found to use it.
        package var isTaken: Bool
        /// Seconds until the lease expires.
        package var leftSeconds: Double

        package init(bridge: String, address: String, port: String, isTaken: Bool, leftSeconds: Double) {
            self.bridge = bridge
            self.address = address
            self.port = port
            self.isTaken = isTaken
            self.leftSeconds = leftSeconds
        }
    }

    /// Connections that started at a tenant's ports on this host.
    package struct Tenant: Codable, Sendable {
        package var name: String
        package var connections: Int
        /// Connections beyond the tenant's share of the table.
        package var connectionsRefused: UInt64
        package var translations: Int
        /// Translated connections beyond the tenant's share of the table.
        package var translationsRefused: UInt64

        package init(
            name: String, connections: Int, connectionsRefused: UInt64, translations: Int, translationsRefused: UInt64
        ) {
            self.name = name
            self.connections = connections
            self.connectionsRefused = connectionsRefused
            self.translations = translations
            self.translationsRefused = translationsRefused
        }
    }

    package init(connections: [Connection], count: Int, refused: UInt64) {
        self.connections = connections
        self.count = count
        self.refused = refused
    }
}
