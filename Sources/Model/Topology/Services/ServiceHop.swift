// SPDX-License-Identifier: Apache-2.0
import Fields
import Wire

/// An inline service for a port, such as a firewall or intrusion detector. Sent traffic is redirected before the port's
/// filters, received traffic after them. Returning packets resume where they left.
///
/// Sent traffic passes a port's services in order, received traffic in reverse order.
package struct ServiceHop: Sendable, Hashable {
    /// The service's machine-side port. Sent traffic leaves through it, and received traffic returns on it.
    package var near: PortPath
    /// The service's network-side port; equals ``near`` for a service with one port.
    package var far: PortPath
    /// The VLAN that frames carry on their way to the service and back, 1 to 4094; 0: none.
    package var vlan: UInt16 = 0
    /// `in`: traffic from the machine. `out`: traffic to the machine.
    package var direction = Mirror.Direction.both
    /// A packet must match one condition; empty matches all.
    package var conditions: [Condition] = []
    /// Whether packets bypass a failed service; otherwise they are dropped.
    package var isOpen = false

    /// A service with one port.
    package init(_ port: PortPath) {
        near = port
        far = port
    }

    package static let mostPerPort = 4
    package static let mostConditions = 64
    /// Maximum number of ports that share one service port and VLAN.
    package static let mostSharing = 4096

    /// Whether both hops have the same ports and tag, so that passing one counts for both.
    package func isSameService(as other: ServiceHop) -> Bool {
        vlan == other.vlan && (near == other.near && far == other.far || near == other.far && far == other.near)
    }

    /// Whether the hop applies to traffic from the machine.
    package var takesSent: Bool { direction != .out }
    /// Whether the hop applies to traffic to the machine.
    package var takesGot: Bool { direction != .in }
    package var ports: [PortPath] { near == far ? [near] : [near, far] }
}

extension ServiceHop: Record {
    package static let blank = ServiceHop(Port.blank.path)
    package static let spelling = Spelling("PortService", manifest: .lists)
    package static let fields: [Field] = [
        Field(
            "through", Form<[PortPath]>.list(.port),
            "Port of the service function, or two ports: the workload side, then the network side",
            get: \.ports, set: { ($0.near, $0.far) = ($1.first ?? $0.near, $1.last ?? $0.far) }
        ).required().mentioning(.path),
        Field("vlan", \.vlan, .number(1...4094), "VLAN tag of frames sent to and from the service function").usually(
            ""),
        Field(
            "direction", \.direction, .choice, "`in`: traffic that the workload sends. `out`: traffic that it receives"
        ).always(in: .api),
        Field(
            "fail", \.isOpen, .words([("open", true), ("closed", false)]),
            "While the service function is down, packets bypass it (`open`) or are dropped (`closed`)"
        ).always(in: .api),
        Field(
            "match", \.conditions, .records(),
            "Conditions, of which a packet must match one; 64 at most. `state` and `direction` are not allowed"
        )
        .usually("all packets"),
    ]

    package mutating func finish(_ given: Value, _ scope: Scope) throws(Mistake) {
        guard let count = given["through"]?.items.count, !(1...2).contains(count) else { return }
        throw Mistake(
            "through lists \(count) ports",
            "list the service function's port, or its workload-side and network-side ports", at: "through")
    }

    var text: String {
        var own = value(.manifest)
        own["match"] = nil
        return own.words(items: " and ", members: ", ")
            + conditions.map { " match \($0.value(.manifest).words())" }.joined(separator: " or")
    }
}

extension Topology {
    func checkServices(of port: Port, _ found: inout [Problem]) {
        func problem(_ reason: String, _ remedy: String, _ place: Int? = nil, missingPort: PortPath? = nil) {
            let name = "\(port.path) serviceChain" + (place.map { " \($0 + 1)" } ?? "")
            found.add(name, reason, remedy: remedy, missingPort: missingPort)
        }
        if port.kind == .router || port.isMonitor {
            problem("isn't supported on a router's port", "set it on a workload port")
        }
        if case .peer = port.attachment { problem("isn't supported on a link", "set it on a workload port") }
        if case .trunk = port.vlan {
            problem(
                "isn't supported on a trunk",
                "use a separate port for each VLAN, or redirect traffic inside the workload")
        }
        if port.services.count > ServiceHop.mostPerPort {
            problem(
                "has \(port.services.count) entries, but the limit is \(ServiceHop.mostPerPort)",
                "combine some of the services")
        }
        for (place, hop) in port.services.enumerated() {
            if port.services[..<place].contains(where: { $0.isSameService(as: hop) }) {
                problem(
                    "goes through the same ports as an earlier entry",
                    "give it a different vlan, or merge the two entries", place
                )
            }
            if hop.vlan > 4094 { problem("has vlan \(hop.vlan)", "use 1 to 4094", place) }
            checkMatch(
                hop.conditions, of: "\(port.path) serviceChain \(place + 1)", port.path.device.tenant,
                most: ServiceHop.mostConditions, &found)
            for path in hop.ports {
                guard let service = ports[path] else {
                    problem(
                        "goes through \(path), which does not exist", "create it, or specify another", place,
                        missingPort: path)
                    continue
                }
                if mirrors.values.contains(where: { $0.target.port == path }) {
                    problem(
                        "goes through \(path), which a mirror sends copies to",
                        "give one of them another port: mirrored packets would return as the port's traffic", place)
                }
                if path == port.path {
                    problem("goes through the port itself", "use the port of the service function", place)
                } else if service.kind == .router || service.isMonitor {
                    problem("goes through \(path), a router's port", "use a bridge port", place)
                } else if case .peer = service.attachment {
                    problem("goes through \(path), which is a link", "use a workload port", place)
                } else if !service.services.isEmpty {
                    problem(
                        "goes through \(path), which has its own service chain",
                        "list all service functions here, in order", place)
                }
                let uses = ports.served.sharing(path, hop.vlan)
                let tag = hop.vlan == 0 ? " without a vlan" : " with vlan \(hop.vlan)"
                let bridges = Set(uses.keys.map(\.bridge))
                if bridges.count > 1 {
                    let other = bridges.filter { $0 != port.path.device }.min()?.description ?? "another"
                    problem(
                        "goes through \(path)\(tag), as ports of bridge \(other) do",
                        "give each bridge a vlan of its own: the tag identifies returning traffic", place)
                } else if Set(uses.keys.map(\.vlan)).count > 1 {
                    problem(
                        "goes through \(path)\(tag), as ports of another VLAN do",
                        "use a different service vlan for each VLAN: the tag identifies returning traffic", place)
                } else if uses.count > 1 {
                    problem(
                        "goes through \(path)\(tag), which other service chains pair with a different port",
                        "give it a vlan of its own, or the same two ports", place)
                }
                if uses.values.reduce(0, +) > ServiceHop.mostSharing {
                    problem(
                        "goes through \(path)\(tag) with more than \(ServiceHop.mostSharing) others",
                        "use more VLANs, or more services", place)
                }
            }
        }
    }
}
