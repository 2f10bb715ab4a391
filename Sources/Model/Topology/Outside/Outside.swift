// SPDX-License-Identifier: Apache-2.0
import Fields
import Wire

/// The way by which a router reaches destinations that it has no route to.
package enum Outside: String, Sendable, CaseIterable {
    case none
    /// Each machine leaves by its own host's default route, with that host's address.
    case hosts

    /// Limit of routers with ``hosts`` in a cluster. Each takes an interface on every host.
    package static let mostRouters = 255
    /// Limit of a router's ``Publication``s, of its ``Reach``es, and of its ``ProviderRange``s.
    package static let mostEntries = 256
}

/// Destinations that an operator opens to the machines behind a router, although hosts refuse them by default.
package struct Reach: Record {
    package var network = Prefix.all(.ipv4)
    /// `nil`: all protocols.
    package var transport: PublishedPort.Transport?
    /// Empty: all ports.
    package var ports: Set<PortRange> = []

    package static let blank = Reach()
    package static let spelling = Spelling(short: "to")
    package static let fields: [Field] = [
        Field("to", \.network, .addressOrNetwork, "Destination address or network").required(),
        Field("protocol", \.transport, .optional(.choice), "IP protocol").usually("all"),
        Field("port", \.ports, .set(.hostPorts).nonEmpty, "Destination ports to allow").needs("protocol").usually(
            "all"),
    ]

    /// Whether it lies within 169.254.0.0/16, which routers otherwise don't forward.
    package var isLinkLocal: Bool {
        network.length >= 16 && Prefix(Metadata.address, length: 16).contains(network.address)
    }
}

/// Ports of the hosts' own addresses that lead to a machine or a pool behind a router.
package struct Publication: Record {
    package var transport = PublishedPort.Transport.tcp
    package var ports = PortRange(0, 0)
    /// `bridge/port` in the router's tenant.
    package var machine: String?
    package var pool: String?
    /// The machine's port for the first of ``ports``; `nil`: the same number.
    package var target: UInt16?
    /// Empty: all hosts.
    package var hosts: Set<String> = []
    /// `nil`: all addresses of these hosts.
    package var address: IPAddress?

    /// One line for people.
    package var summary: String {
        let words: [String?] = [
            "\(transport.rawValue) \(ports)", address.map { "at \($0)" },
            hosts.isEmpty ? nil : "on \(hosts.sorted().joined(separator: ", "))",
            machine.map { "to \($0)" }, pool.map { "to pool \($0)" }, target.map { "port \($0)" },
        ]
        return words.compactMap(\.self).joined(separator: " ")
    }

    package static let blank = Publication()
    package static let fields: [Field] = [
        Field("protocol", \.transport, .choice, "IP protocol"),
        Field("port", \.ports, .hostPorts, "Host port or port range. A list creates one entry per item").required(),
        Field("to", \.machine, .optional(.workload), "Workload port to forward to").excludes("pool").mentioning(.path),
        Field("pool", \.pool, .optional(.name), "Load balancer pool to forward to, instead of `to`").mentioning(
            .name(kinds: ["pool"])),
        Field(
            "target", \.target, .optional(.number(1...65_535)),
            "Destination port, or the first port of the destination range"
        ).usually("`port`"),
        Field("hosts", \.hosts, .set(.name).nonEmpty, "Hosts to publish on").usually("all"),
        Field("address", \.address, .optional(.address), "Host address to publish on").usually("all"),
    ]

    package func finish(_ given: Value, _ scope: Scope) throws(Mistake) {
        if machine == nil, pool == nil { throw Mistake("has no target", "add to: BRIDGE/PORT, or pool: NAME") }
        try published.checkRange()
    }

    /// The same ports as one host has them.
    package var published: PublishedPort {
        PublishedPort(transport, address: address, ports: ports, target: target ?? ports.first)
    }

    package func isOn(_ host: String) -> Bool { hosts.isEmpty || hosts.contains(host) }

    package func machine(behind router: DevicePath) -> PortPath? {
        machine.flatMap { PortPath("\(router.tenant)/\($0)") }
    }
}

extension Form<PortRange> {
    static let hostPorts = scalar(
        portRange.syntax, portRange.schema,
        parse: { text, _ in PortRange(text).flatMap { $0.first > 0 && $0.first <= $0.last ? $0 : nil } },
        write: portRange.write)
}
