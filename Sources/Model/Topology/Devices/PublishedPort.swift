// SPDX-License-Identifier: Apache-2.0
import Fields
import Wire

/// Consecutive ports of a host's own addresses that lead to one of its machines.
package struct PublishedPort: Record, Hashable {
    /// The protocols that have ports.
    package enum Transport: String, Sendable, CaseIterable {
        case tcp, udp, sctp

        package var number: UInt8 { self == .tcp ? IPProtocol.tcp : self == .udp ? IPProtocol.udp : IPProtocol.sctp }
    }

    package var transport = Transport.tcp
    /// `nil`: all addresses of the host. An unspecified address: all of its family.
    package var address: IPAddress?
    package var port: UInt16 = 0
    package var target: UInt16 = 0
    package var count: UInt16 = 1

    package static let blank = PublishedPort()
    package static let fields: [Field] = [
        Field("protocol", \.transport, .choice, "IP protocol").always(),
        Field("address", \.address, .optional(.address), "Address of the host").usually("all"),
        Field("port", \.port, .number(1...65_535), "Port of the host").required(),
        Field("target", \.target, .number(1...65_535), "Port of the workload").required(),
        Field("count", \.count, .number(1...65_535), "Number of consecutive ports").since(6),
    ]

    package func finish(_ given: Value, _ scope: Scope) throws(Mistake) { try checkRange() }

    func checkRange() throws(Mistake) {
        if Int(max(port, target)) + Int(count) > 65_536 {
            throw Mistake("goes beyond port 65535", "publish fewer ports")
        }
    }
}

extension PublishedPort: CustomStringConvertible {
    package init(_ transport: Transport, address: IPAddress? = nil, ports: PortRange, target: UInt16) {
        self.init(
            transport: transport, address: address, port: ports.first, target: target,
            count: ports.last &- ports.first &+ 1)
    }

    package var ports: PortRange { PortRange(port, port &+ count &- 1) }
    package var targets: PortRange { PortRange(target, target &+ count &- 1) }
    package var description: String { "\(transport) port \(ports)" }

    /// Whether both conflict on one host.
    package func overlaps(_ other: PublishedPort) -> Bool {
        let device = DevicePath(tenant: "", name: "")
        return Frontend(.publication(number: 1), device, self, hosts: [])
            .conflicts(with: Frontend(.publication(number: 2), device, other, hosts: []))
    }

    /// Whether it shares an address with another ``address``.
    package func isAt(_ other: IPAddress?) -> Bool {
        guard let address, let other else { return true }
        return address.family == other.family && (address == other || address.isUnspecified || other.isUnspecified)
    }
}

extension [PublishedPort] {
    /// The same ports in as few ranges as possible. Most runtimes list each port of a range, in any order.
    package var joinedToRanges: [PublishedPort] {
        var ranges: [PublishedPort] = []
        // Places in `ranges`, by the single port that would continue each.
        var open: [PublishedPort: Int] = [:]
        for item in sorted(by: { $0.port < $1.port }) {
            var next = item
            next.count = 1
            let place = open.removeValue(forKey: next) ?? ranges.count
            if place == ranges.count { ranges.append(item) } else { ranges[place].count += item.count }
            next.port &+= item.count
            next.target &+= item.count
            open[next] = place
        }
        return ranges
    }

    /// The same ports one by one.
    package var singlePorts: [PublishedPort] {
        flatMap { item in
            (0..<item.count).map {
                PublishedPort(
                    transport: item.transport, address: item.address, port: item.port + $0, target: item.target + $0)
            }
        }
    }
}
