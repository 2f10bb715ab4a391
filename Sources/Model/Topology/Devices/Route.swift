// SPDX-License-Identifier: Apache-2.0
import Fields
import Wire

/// A static route. Routes are chosen by longest destination prefix, a matching group, longest source prefix, then lowest
/// weight. Equal routes share flows by hash.
package struct Route: Sendable, Hashable {
    package var destination: Prefix
    /// Sources that the route is for; `nil` means all.
    package var source: Prefix?
    /// The port group or security group whose members' packets the route is for; `nil` means all.
    package var group: String?
    /// Preference, lower first; 0 to 65535.
    package var weight: UInt16
    package var nextHop: NextHop

    package init(destination: Prefix, source: Prefix? = nil, weight: UInt16 = 100, nextHop: NextHop) {
        self.destination = destination
        self.source = source
        self.weight = weight
        self.nextHop = nextHop
    }
}

/// The target of a route.
package enum NextHop: Sendable, Hashable {
    /// A gateway. The default port is the one whose network contains it.
    case gateway(IPAddress, port: PortPath?)
    /// Straight out of a port: the destination itself is the neighbor.
    case port(PortPath)
    /// Drops the packet silently.
    case blackhole
    /// Dropped with "communication administratively prohibited".
    case reject
}

extension Route: CustomStringConvertible {
    /// As in `10.0.0.0/8 from 10.1.0.0/16 via 10.0.0.1 port up weight 5`.
    package var description: String {
        var text = destination.description
        if let source { text += " from \(source)" }
        if let group { text += " fromGroup \(group)" }
        switch nextHop {
        case .gateway(let gateway, let port): text += " via \(gateway)" + (port.map { " port \($0.name)" } ?? "")
        case .port(let port): text += " port \(port.name)"
        case .blackhole: text += " blackhole"
        case .reject: text += " reject"
        }
        return weight == 100 ? text : text + " weight \(weight)"
    }
}

extension Route: Record {
    package static let blank = Route(destination: .all(.ipv4), nextHop: .blackhole)
    package static let spelling = Spelling("Route")
    package static let fields: [Field] = [
        Field("to", \.destination, networkOrDefault, "Destination prefix").required(),
        Field("from", \.source, .optional(.network), "Source prefix").usually("all"),
        Field(
            "fromGroup", \.group, .optional(.name), "Port group or security group of the port where the packet entered"
        ).usually("all").mentioning(.name(kinds: ["port-group", "security-group"])).since(DomainPattern.format),
        Field("via", .optional(.address), "Next-hop address", get: \.gateway),
        Field(
            "port", .optional(.name).showing(schema: .string()),
            "Outgoing port. Without `via`, the destination is directly connected",
            get: \.port
        )
        .usually("the port whose network contains `via`").mentioning(.ownPort),
        Field(
            "type", \.nextHop, .words([("blackhole", .blackhole), ("reject", .reject)]),
            "`blackhole` drops packets silently; `reject` replies with an ICMP error"
        )
        .excludes("via", "port").usually("").written { route, _ in route.gateway == nil && route.port == nil },
        Field("weight", \.weight, .number(0...65_535), "Route metric; the lowest is preferred").always(in: .api),
    ]

    private static let networkOrDefault = Form<Prefix>.described("a network, or default") {
        $0 == "default" ? .all(.ipv4) : try Form.parseNetwork($0)
    }

    private var gateway: IPAddress? { if case .gateway(let address, _) = nextHop { address } else { nil } }
    private var port: String? {
        switch nextHop {
        case .gateway(_, let port?), .port(let port): port.name
        default: nil
        }
    }

    package var caption: String? { "to \(destination)" }

    package mutating func finish(_ given: Value, _ scope: Scope) throws(Mistake) {
        let port = given["port"].flatMap { Form.name.read($0, scope) }.flatMap { PortPath("\(scope.path)/\($0)") }
        if let gateway = given["via"].flatMap({ Form.address.read($0, scope) }) {
            nextHop = .gateway(gateway, port: port)
            if given["to"]?.text?.contains("/") == false { destination = .all(gateway.family) }
        } else if let port {
            nextHop = .port(port)
        } else if given["type"] == nil {
            throw Mistake(
                "needs one next hop", "write one of via: 10.0.0.1, port: uplink, type: blackhole, type: reject")
        }
    }
}
