// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// The ports that a router forwards to single workloads. A workload's own connections from such a port keep the external port
/// number, so that its peers see one port in both directions. The memory belongs to a ``TranslationProgram``.
package struct ForwardedPorts {
    /// A range of ports of one workload.
    package struct Entry {
        package var server: IPAddress
        /// `nil`: all protocols.
        package var ipProtocol: UInt8?
        /// The workload's own port numbers.
        package var ports: PortRange
        /// Added to these, with overflow, to get the external numbers.
        package var offset: UInt16 = 0
        /// The addresses that a DNAT rule forwards. `nil` for a published port, which the host translates.
        package var external: Prefix?
        /// The peers whose requests the rule forwards. Another rule may give the port to another workload for other peers.
        package var peers: Prefix?
    }

    /// Unprivileged ports that a DNAT rule may redirect, to any number of workloads.
    package struct Redirection {
        /// `nil`: all addresses, or all protocols.
        package var addresses: Prefix?
        package var ipProtocol: UInt8?
        package var ports: PortRange
    }

    /// Rules with more combinations of addresses and port ranges keep only their first ones.
    private static let entriesPerRule = 64

    /// Sorted by server, and otherwise in the order of the rules.
    private let entries: UnsafeBufferPointer<Entry>
    /// The external ports that other workloads' SNAT should avoid, in order. Empty if too few would remain.
    package let reserved: UnsafeBufferPointer<PortRange>
    package let redirections: UnsafeBufferPointer<Redirection>

    init(_ translation: Translation, in arena: Arena) {
        let ofRules = translation.rules.flatMap(Self.entries)
        let published = translation.published.flatMap { frontend in
            frontend.servers.flatMap { server in
                frontend.targets.map { Entry(server: server, ipProtocol: frontend.ipProtocol, ports: $0) }
            }
        }
        let all = (ofRules + published).sorted { $0.server < $1.server }
        entries = UnsafeBufferPointer(start: arena.keep(all), count: all.count)
        let external = RangeSet(
            ofRules.map { Int($0.ports.first &+ $0.offset)..<Int($0.ports.last &+ $0.offset) + 1 }
        ).ranges
        let isSparse = external.reduce(0) { $0 + $1.count } < 1 << 15
        let ranges = isSparse ? external.map { PortRange(UInt16($0.lowerBound), UInt16($0.upperBound - 1)) } : []
        reserved = UnsafeBufferPointer(start: arena.keep(ranges), count: ranges.count)
        let redirected = translation.rules.flatMap(Self.redirections)
        redirections = UnsafeBufferPointer(start: arena.keep(redirected), count: redirected.count)
    }

    /// A negated condition counts as matching everything.
    private static func redirections(of rule: TranslationRule) -> [Redirection] {
        guard case .destination = rule.action, case let condition = rule.condition else { return [] }
        if condition.isInverted { return [Redirection(ports: PortRange(0, .max))] }
        let ipProtocol = condition.ipProtocol.flatMap { $0.isInverted ? nil : $0.value }
        let ports =
            condition.destinationPorts.flatMap { $0.isInverted ? nil : $0.value.sorted() } ?? [PortRange(0, .max)]
        var addresses: [Prefix?] = condition.destinations.flatMap { $0.isInverted ? nil : $0.value.sorted() } ?? [nil]
        if addresses.count > entriesPerRule { addresses = [nil] }
        return ports.filter { $0.last >= 1024 }.flatMap { ports in
            addresses.map { Redirection(addresses: $0, ipProtocol: ipProtocol, ports: ports) }
        }
    }

    private static func entries(of rule: TranslationRule) -> [Entry] {
        let condition = rule.condition
        guard case .destination(let target) = rule.action, target.count == 1, !condition.isInverted,
            condition.destinations?.isInverted != true, condition.destinationPorts?.isInverted != true,
            condition.ipProtocol?.isInverted != true
        else { return [] }
        let addresses = condition.destinations?.value.sorted() ?? [.all(target.first.family)]
        let asked = condition.destinationPorts?.value.sorted() ?? [PortRange(0, .max)]
        let pairs = asked.compactMap { range -> (ports: PortRange, offset: UInt16)? in
            guard let ports = target.ports else { return (range, 0) }
            if ports.last - ports.first == range.last - range.first, asked.count == 1 || ports.first == ports.last {
                return (ports, range.first &- ports.first)
            }
            return ports.first == ports.last && range.contains(ports.first) ? (ports, 0) : nil
        }
        // Of several external ports that lead to one, the workload gets its own number.
        let ordered = pairs.filter { $0.offset == 0 } + pairs.filter { $0.offset != 0 }
        let sources: [Prefix?] = condition.sources.flatMap { $0.isInverted ? nil : $0.value.sorted() } ?? [nil]
        let all = addresses.lazy.flatMap { address in
            sources.lazy.flatMap { peers in
                ordered.lazy.map {
                    Entry(
                        server: target.first, ipProtocol: condition.ipProtocol?.value, ports: $0.ports,
                        offset: $0.offset, external: address, peers: peers)
                }
            }
        }
        return Array(all.prefix(entriesPerRule))
    }

    package func entries(of server: IPAddress) -> Slice<UnsafeBufferPointer<Entry>> {
        let first = entries.indices.partitionPoint { entries[$0].server < server }
        return entries[first..<entries.indices.partitionPoint { entries[$0].server <= server }]
    }
}
