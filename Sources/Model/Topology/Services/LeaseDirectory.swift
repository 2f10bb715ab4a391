// SPDX-License-Identifier: Apache-2.0
import Wire

/// A planner's view of DHCP leases. They are flow state, so no stored topology has them.
package struct LeaseDirectory: Sendable, Equatable {
    /// The workload that has leased an address.
    package struct Holder: Sendable {
        /// `nil` if its port is gone, or the address is only held back.
        package var port: PortPath?

        package init(port: PortPath?) { self.port = port }
    }

    package let holder: @Sendable (_ address: IPAddress, _ bridge: DevicePath) -> Holder?
    /// The addresses that were leased last at a port, one of each family at most.
    package let addresses: @Sendable (PortPath) -> [IPAddress]

    package init(
        addresses: @escaping @Sendable (PortPath) -> [IPAddress] = { _ in [] },
        holder: @escaping @Sendable (IPAddress, DevicePath) -> Holder? = { _, _ in nil }
    ) {
        (self.addresses, self.holder) = (addresses, holder)
    }

    package static func == (_: Self, _: Self) -> Bool { true }
}

/// An address that the topology assigns, although DHCP has leased it to another workload.
package struct LeaseConflict: Sendable {
    package var address: IPAddress
    /// The port or router that the topology gives the address.
    package var owner: String
    package var holder: PortPath

    /// Whether `owner` has leased it too.
    package var isLeasedTwice: Bool

    package init(address: IPAddress, owner: String, holder: PortPath, isLeasedTwice: Bool = false) {
        (self.address, self.owner, self.holder, self.isLeasedTwice) = (address, owner, holder, isLeasedTwice)
    }

    package var cause: String { "\(owner) has the address \(address), which DHCP has leased to \(holder)" }
    package var remedy: String {
        isLeasedTwice
            ? "this ends when \(holder) renews its lease" : "choose another address, or renew the lease in \(holder)"
    }
}

extension Topology {
    package func leaseConflicts(on bridges: some Sequence<Bridge>) -> [LeaseConflict] {
        var found: [LeaseConflict] = []
        for bridge in bridges where !bridge.dhcp.isEmpty {
            func check(_ address: IPAddress, of owner: @autoclosure () -> String, isOwn: (PortPath) -> Bool) {
                guard let holder = leases.holder(address, bridge.path)?.port, !isOwn(holder) else { return }
                found.append(LeaseConflict(address: address, owner: owner(), holder: holder))
            }
            for port in ports.ports(of: bridge.path) {
                let station = port.peer.flatMap { ports[$0] } ?? port
                for own in station.addresses { check(own.address, of: "\(station.path)") { $0 == port.path } }
                guard station.kind == .router, let router = routers[station.path.device] else { continue }
                for address in router.translation.answered {
                    check(address, of: "router \(router.path)") { _ in false }
                }
            }
            for host in bridge.dhcp.flatMap(\.hosts) {
                check(host.address, of: "the reservation of \(host.mac) on \(bridge.path)") {
                    // Any MAC may be behind a cable.
                    ports[$0].map { $0.mac == host.mac || !$0.isOfWorkload } ?? true
                }
            }
        }
        return found.sorted { ($0.holder, $0.address) < ($1.holder, $1.address) }
    }
}
