// SPDX-License-Identifier: Apache-2.0
import HostStack
import Machines
import Netlink
import Topology
import Wire

/// The node's policy routing rules.
extension HostPlan {
    /// The marks that stand for source-routed addresses of the host.
    var sourceMarks: [(address: IPAddress, mark: UInt32)] {
        network.forwards.isEmpty && network.vips.isEmpty
            ? [] : zip(state.sourceRoutedAddresses, (HostMark.sourceRouted + 1)...).map { ($0, $1) }
    }

    /// The networks behind an exit that workloads may not reach.
    func closedNetworks(behind exit: String, _ family: AddressFamily) -> [Prefix] {
        state.lanExits[family, default: []].contains(exit)
            ? [] : EgressPolicy.privateNetworks + state.addresses[exit, default: []].map(\.network)
    }

    /// The rules go just ahead of the first one of any other program, and move when that changes. A fixed priority wouldn't do:
    /// Linux puts a rule without a priority before all others, and would then order the others' rules differently too.
    mutating func addRoutingRules() {
        for family in Transit.families {
            let others = state.routingRules.filter { $0.family == family }
            let first = others.map(\.priority).filter { $0 > 0 }.min() ?? 32_766
            for pair in network.pairs where pair.gateways.contains(where: { $0.family == family }) {
                guard let mark = EgressID(interface: pair.name)?.mark else { continue }
                if family == .ipv4 {
                    // With `src_valid_mark`, rp_filter looks up an inbound packet's source with its mark, as if from this link.
                    var skip = RoutingRule(
                        family, priority: max(first, 2) - 2, .goto(first), mark: mark, mask: HostMark.mask)
                    skip.inputInterface = pair.name
                    network.routingRules.append(skip)
                }
                network.routingRules.append(
                    RoutingRule(
                        family, priority: first - 1, .lookup(mark), mark: mark, mask: HostMark.mask ^ HostMark.hairpin))
            }
            addSourceRules(family, copying: others.filter(\.selectsBySource), before: first)
        }
    }

    private mutating func addSourceRules(_ family: AddressFamily, copying rules: [RoutingRule], before first: UInt32) {
        let marks = sourceMarks.filter { $0.address.family == family }
        for rule in rules {
            for (address, mark) in marks where rule.source?.contains(address) == true {
                var copy = rule
                (copy.source, copy.inputInterface, copy.origin) = (nil, nil, RoutingRule.kernelOrigin)
                (copy.mark, copy.markMask) = (mark, HostMark.mask)
                network.routingRules.append(copy)
            }
        }
        // rp_filter must still find the networks of attachments.
        for own in attachments.flatMap(\.settings.addresses) where own.address.family == family && !marks.isEmpty {
            var rule = RoutingRule(
                family, priority: first - 1, .lookup(RoutingRule.mainTable), mark: HostMark.sourceRouted,
                mask: 0xff00_0000)
            rule.destination = own.network
            network.routingRules.append(rule)
        }
    }
}
