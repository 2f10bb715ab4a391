// SPDX-License-Identifier: Apache-2.0
import HostStack
import Netlink
import Topology
import Wire

/// A host that forwards only for the node's sake must not become a router between its networks.
extension HostPlan {
    /// The default bridges of container runtimes and libvirt. These programs enable forwarding themselves, but may start while
    /// no node runs that would notice it.
    private static let runtimeBridges = [
        "docker0", "virbr0", "podman0", "cni0", "cni-podman0", "lxcbr0", "lxdbr0", "incusbr0",
    ]

    mutating func addIsolation() {
        for link in state.links where state.nonForwardingExits.contains(link.name) && network.forwarding.contains(.ipv4)
        {
            append(
                "forward", "meta nfproto ipv4 meta pkttype host \(link.match("iif")) \(link.match("oif", "!=")) drop")
        }
        for family in Transit.families {
            switch state.forwarding[family] ?? .node {
            case .node where network.forwarding.contains(family): isolate(family, isStrict: true)
            case .shared: isolate(family, isStrict: false)
            case .node, .others: break
            }
        }
    }

    /// - Parameter isStrict: whether it is certain that no other program routes. Otherwise only new connections from NICs are dropped.
    private mutating func isolate(_ family: AddressFamily, isStrict: Bool) {
        let chain = "isolate_\(family)"
        append("forward", "meta nfproto \(family) meta pkttype host goto \(chain)")
        let bridges = Self.runtimeBridges.filter { !isStrict || state.link($0) == nil }
        for match in isStrict ? bridges.map({ "oifname \"\($0)\" " }) : [""] {
            append(chain, match + "ct direction reply accept", match + "ct status dnat accept")
        }
        for name in bridges { append(chain, "iifname \"\(name)\" accept") }
        let exits = Set(state.exits.values.joined())
        let members = Dictionary(grouping: state.links.filter(\.isNIC), by: \.master)
        for link in state.links where isStrict || link.isNIC || exits.contains(link.name) || members[link.index] != nil
        {
            let from = link.match("iif")
            if family == .ipv4, state.forwardingLinks.contains(link.name) {
                append(chain, "\(from) accept")
            } else if link.kind == "bridge" {
                // With br_netfilter, bridged frames pass this chain too. Routed ones are addressed to the host.
                let macs = Set(([link] + members[link.index, default: []]).compactMap(\.mac?.description)).sorted()
                append(chain, "\(from) \(link.match("oif", "!=")) drop")
                if !macs.isEmpty { append(chain, "\(from) ether daddr \(set(macs)) drop") }
            } else if !isStrict {
                append(chain, "\(from) drop")
            }
        }
        if isStrict { append(chain, "meta iifkind \"bridge\" accept", "drop") }
    }
}
