// SPDX-License-Identifier: Apache-2.0
import Linux
import Netlink
import Topology
import Wire

/// VXLAN interfaces of the kernel to third-party endpoints, one for each port that has them. The kernel encapsulates packets and learns
/// stations. To the datapath, such an interface is a port like any other.
package struct VXLANDevices {
    /// Properties of one interface.
    package struct Plan: Sendable, Equatable {
        var end: VXLANEnd
        var local: IPv4Address
        /// MTU, bytes of layer 3.
        var mtu: Int

        /// Derives the interface of a port; `nil` if the port has none.
        package init?(_ port: Port, _ topology: Topology) {
            guard let end = port.vxlan, end.speaker == nil, let local = topology.vxlanLocal(of: port),
                let mtu = topology.vxlanMTU(of: port)
            else { return nil }
            (self.end, self.local, self.mtu) = (end, local, mtu)
        }
    }

    private static let prefix = "selx"
    /// Existing interfaces, by name.
    private var made: [String: Plan] = [:]

    package init() {}

    /// Makes the wanted interfaces, by name, and removes all others, including those of an earlier run.
    ///
    /// - Parameter others: interfaces with the same name prefix that are managed elsewhere.
    /// - Returns: reasons for missing interfaces, by name.
    package mutating func set(_ wanted: [String: Plan], others: Set<String> = []) -> [String: String] {
        var problems: [String: String] = [:]
        do {
            let route = try RouteNetlink()
            let links = try LinkCache.links().filter { $0.name.hasPrefix(Self.prefix) && !others.contains($0.name) }
            let present = Set(links.map(\.name))
            // Adopt interfaces of an earlier run whose alias matches the plan, so that the kernel keeps forwarding.
            for link in links where made[link.name] == nil && wanted[link.name]?.text == link.alias {
                made[link.name] = wanted[link.name]
            }
            for name in present where !(made[name]?.isSameDevice(as: wanted[name]) ?? false) {
                try? route.remove(name)
                made[name] = nil
            }
            made = made.filter { wanted[$0.key] != nil && present.contains($0.key) }
            for (name, plan) in wanted.sorted(by: { $0.key < $1.key }) where made[name] != plan {
                do { try make(name, plan, route) } catch {
                    problems[name] = "\(error)"
                    // Remove the incomplete interface.
                    try? route.remove(name)
                    made[name] = nil
                }
            }
        } catch { for name in wanted.keys { problems[name] = "\(error)" } }
        return problems
    }

    private mutating func make(_ name: String, _ plan: Plan, _ route: RouteNetlink) throws {
        if made[name] == nil {
            try route.addVXLAN(name, identifier: plan.end.identifier, local: plan.local, port: plan.end.port)
            setSysctl("net/ipv6/conf/\(name)/disable_ipv6", "1")
            try route.setMTU(name, plan.mtu)
            try route.setUp(name)
        }
        let before = Set(made[name]?.end.remotes ?? [])
        let after = Set(plan.end.remotes)
        for remote in after.subtracting(before) { try route.setFlood(of: name, to: remote, isThere: true) }
        for remote in before.subtracting(after) { try route.setFlood(of: name, to: remote, isThere: false) }
        try route.setAlias(name, plan.text)
        made[name] = plan
    }
}

extension VXLANDevices.Plan {
    /// Description of the plan. It is stored as the interface's alias, for the next run.
    fileprivate var text: String {
        let remotes = end.remotes.map(\.description).joined(separator: ",")
        let many = remotes.utf8.count <= 128 ? remotes : String(stableHash(remotes), radix: 16)
        return "selvage vni \(end.identifier) from \(local) port \(end.port) mtu \(mtu) to \(many)"
    }

    /// Whether both plans differ only in their remote endpoints, which can be changed in place.
    fileprivate func isSameDevice(as other: VXLANDevices.Plan?) -> Bool {
        guard var other else { return false }
        other.end.remotes = end.remotes
        return other == self
    }
}
