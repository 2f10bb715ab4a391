// SPDX-License-Identifier: Apache-2.0

/// The first rows of a table.
package struct TableAnswer<Item: Codable & Sendable>: Codable, Sendable {
    package var items: [Item]
    /// Counts unlisted rows too.
    package var count: Int

    package init(items: [Item], count: Int) {
        self.items = items
        self.count = count
    }
}

/// A route that a router uses.
package struct RouteAnswer: Codable, Sendable {
    package var router: String
    package var to: String
    package var from: String?
    package var fromGroup: String?
    /// Gateways, `blackhole`, `reject` or `hosts`.
    package var via: [String]
    package var port: String?
    /// `connected`, `static`, `outside` or `learned`.
    package var origin: String
    package var weight: UInt32?

    package init(
        router: String, to: String, from: String? = nil, via: [String] = [], port: String? = nil, origin: String,
        weight: UInt32? = nil
    ) {
        self.router = router
        self.to = to
        self.from = from
        self.via = via
        self.port = port
        self.origin = origin
        self.weight = weight
    }
}

/// A virtual address, and the members behind it.
package struct VirtualAnswer: Codable, Sendable {
    /// A member as the router sees it.
    package struct Member: Codable, Sendable {
        package var name: String
        package var state: String
        package var health: String
        package var reason: String?
        package var connections: Int

        package init(name: String, state: String, health: String, reason: String? = nil, connections: Int) {
            self.name = name
            self.state = state
            self.health = health
            self.reason = reason
            self.connections = connections
        }
    }
    package var router: String
    /// `hosts` for a published pool.
    package var address: String
    package var `protocol`: String
    package var ports: [String]
    package var pool: String
    package var members: [Member]
    /// For a VIP object, its name and origin.
    package var vip: String?
    package var origin: String?

    /// For a VIP with `announce`, the hosts that announce its address now.
    package var announcedBy: [String]?

    package init(router: String, address: String, protocol: String, ports: [String], pool: String, members: [Member]) {
        self.router = router
        self.address = address
        self.protocol = `protocol`
        self.ports = ports
        self.pool = pool
        self.members = members
    }
}

/// Ports of hosts that lead to a workload or pool.
package struct PublishedAnswer: Codable, Sendable {
    /// Empty: all hosts.
    package var hosts: [String]
    /// `nil`: all addresses of these hosts.
    package var address: String?
    package var `protocol`: String
    package var ports: String
    package var workload: String?
    package var pool: String?
    /// The ports there. A pool's members may have their own.
    package var targets: String
    /// The router or the container's port that has the setting.
    package var owner: String
    /// For a VIP object, its name and origin.
    package var vip: String?
    package var origin: String?

    package init(hosts: [String], address: String?, protocol: String, ports: String, targets: String, owner: String) {
        (self.hosts, self.address, self.protocol) = (hosts, address, `protocol`)
        (self.ports, self.targets, self.owner) = (ports, targets, owner)
    }
}
