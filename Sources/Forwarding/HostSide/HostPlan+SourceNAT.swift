// SPDX-License-Identifier: Apache-2.0
import HostStack
import Netlink
import Topology
import Wire

/// The host's SNAT: of egress, and of clients that can't keep their address toward a workload.
extension HostPlan {
    /// Source ports for workloads' connections. Servers such as NFS trust low ones, and most UDP servers of hosts have low ones or
    /// those in between: a workload with such a port would speak for that server, and get its packets.
    private static let sourcePorts = [10_000...29_999, 61_000...65_535]
    fileprivate static let firstUnprivilegedPort: UInt16 = 1024

    mutating func addSourceTranslation() {
        for (egress, number) in egresses {
            for family in Transit.families where !egress.inside.contains(.all(family)) {
                let targets = (localTargets[number.mark] ?? []).filter { $0.family == family }.sorted()
                let inside = (egress.inside + EgressPolicy.hostOnly).filter { $0.family == family }.outermost
                if targets.isEmpty { continue }
                // The client keeps its address. Translating it to itself keeps later chains from masquerading it.
                let ip = family.keyword
                append(
                    "outward",
                    "oifname \"\(number.interface)\" \(ip) daddr \(set(targets)) \(ip) saddr != \(set(inside)) iif != 0 "
                        + "ct original zone 0 snat \(ip) to \(ip) saddr")
            }
        }
        for family in Transit.families
        where !network.vips.isEmpty || network.forwards.contains(where: { $0.entry?.family == family }) {
            let (ip, local) = (family.keyword, EgressPolicy.hostOnly.filter { $0.family == family })
            append(
                "outward",
                "\(Self.toEgress) \(ip) daddr \(Transit.entryNetwork(family)) \(ip) saddr != \(set(local)) iif != 0 ct original zone 0 snat \(ip) to \(ip) saddr"
            )
        }
        for own in desired.transit {
            append("outward", "\(Self.toEgress) snat \(own.family.keyword) to \(own)")
            append("own_outward", "\(Self.fromEgress) snat \(own.family.keyword) to \(Transit.router(own.family))")
        }
        addPublishedSourcePorts()
        for number in PublishedPort.Transport.allCases.map(\.number) {
            let ports = freeSourcePorts(number)
            append(
                "outward",
                "\(Self.isOutbound) meta l4proto \(number) masquerade to :\(ports.lowerBound)-\(ports.upperBound)")
        }
        append("outward", "\(Self.isOutbound) masquerade")
    }

    /// The longest run of source ports that aren't published.
    private func freeSourcePorts(_ ipProtocol: UInt8) -> ClosedRange<Int> {
        let published = network.forwards.filter { $0.ipProtocol == ipProtocol }.map(\.ports).sorted {
            $0.lowerBound < $1.lowerBound
        }
        var runs: [ClosedRange<Int>] = []
        for range in Self.sourcePorts {
            var first = range.lowerBound
            for taken in published where taken.upperBound >= first && taken.lowerBound <= range.upperBound {
                if taken.lowerBound > first { runs.append(first...Int(taken.lowerBound) - 1) }
                first = Int(taken.upperBound) + 1
            }
            if first <= range.upperBound { runs.append(first...range.upperBound) }
        }
        return runs.filter { $0.count >= 1000 }.max { $0.count < $1.count } ?? Self.sourcePorts[0]
    }

    /// A published port is its workload's source port too. A privileged one is so only for UDP toward the same port, as in IKE and
    /// NTP, because servers such as NFS would take the workload for the host's root.
    private mutating func addPublishedSourcePorts() {
        // Of several ports that lead to one, the workload gets its own number.
        let unshifted = network.forwards.filter { $0.ports.lowerBound == $0.targetPort }
        for forward in unshifted + network.forwards.filter({ $0.ports.lowerBound != $0.targetPort }) {
            guard EgressID(interface: forward.link) != nil, !Transit.contains(Prefix(forward.target)) else { continue }
            // The router sends from the entry address as long as it knows a session that the host has forgotten.
            addSourcePortRules(of: forward, source: forward.target, firstPort: forward.targetPort)
            if let entry = forward.entry, forward.ipProtocol == IPProtocol.udp {
                addSourcePortRules(of: forward, source: entry, firstPort: forward.ports.lowerBound)
            }
        }
        if network.rules.packets.chains["source_ports"] != nil {
            append("outward", "\(Self.isOutbound) jump source_ports")
        }
    }

    /// - Parameter firstPort: the source port that stands for the first published one.
    private mutating func addSourcePortRules(of forward: PortForward, source: IPAddress, firstPort: UInt16) {
        let (ip, ports) = (source.family.keyword, forward.ports)
        func inner(_ port: UInt16) -> UInt16 { port &- ports.lowerBound &+ firstPort }
        var words = ["iifname \"\(forward.link)\" \(ip) saddr \(source) meta l4proto \(forward.ipProtocol)"]
        var action = "masquerade to :"
        if let address = forward.address {
            guard
                let link = state.links.first(where: {
                    state.addresses[$0.name]?.contains { $0.address == address } == true
                })
            else { return }
            words.append(link.match("oif"))
            action = "snat \(ip) to " + (address.family == .ipv4 ? "\(address)" : "[\(address)]") + " :"
        }
        if !forward.except.isEmpty { words.append("th sport != \(set(forward.except.map(inner)))") }
        var conditions: [String] = []
        if ports.upperBound >= Self.firstUnprivilegedPort {
            let first = max(ports.lowerBound, Self.firstUnprivilegedPort)
            conditions.append("th sport \(PortRange(inner(first), inner(ports.upperBound)))")
        }
        if ports.lowerBound < Self.firstUnprivilegedPort, forward.ipProtocol == IPProtocol.udp {
            let pairs = ports.prefix { $0 < Self.firstUnprivilegedPort }.map { "\(inner($0)) . \($0)" }
            conditions.append("th sport . th dport \(set(pairs))")
        }
        for condition in conditions {
            let port =
                if ports.count == 1 { "\(ports.lowerBound)" } else if firstPort == ports.lowerBound { "th sport" } else
                {
                    "th sport map @\(addShift(firstPort...inner(ports.upperBound), to: ports.lowerBound))"
                }
            append("source_ports", (words + [condition, action, port]).joined(separator: " "))
        }
    }
}

extension PortForward {
    /// The published port that a workload's new connection leaves from, as in ``HostPlan/addSourceTranslation()``.
    func sourcePort(of key: FlowKey) -> UInt16? {
        let port = key.sourcePort &- targetPort &+ ports.lowerBound
        guard key.ipSource == target, key.ipProtocol == ipProtocol, ports.contains(port), !except.contains(port) else {
            return nil
        }
        return port >= HostPlan.firstUnprivilegedPort || ipProtocol == IPProtocol.udp && key.destinationPort == port
            ? port : nil
    }
}
