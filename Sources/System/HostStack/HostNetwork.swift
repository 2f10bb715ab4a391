// SPDX-License-Identifier: Apache-2.0
import Netlink
import Wire

/// The links, addresses, routes, sysctls and rules that the node wants in its host's own network. ``HostReconciler`` alone
/// puts them in force. They outlive the node, as the kernel's datapath does.
package struct HostNetwork: Sendable, Equatable {
    /// A veth pair between the datapath and the host's stack. The settings are those of the host's end.
    package struct Pair: Sendable, Equatable {
        /// The end that a port is bound to.
        package var bound: String
        package var name: String
        package var mtu: Int
        package var mac: MACAddress?
        package var isUp = true
        package var addresses: [InterfaceAddress] = []
        /// Values by family and name, as `ipv4/rp_filter`.
        package var sysctls: [String: String] = [:]
        /// The next hops of packets with the mark of the pair's ``EgressID``. Such a link has no ARP.
        package var gateways: [IPAddress] = []
        package var gatewayMAC = MACAddress.zero
        /// Gateways by network, for the main routing table. `nil` if this kind of pair never has such routes.
        package var routes: [Prefix: IPAddress]?
        /// Index of the NIC that receives the frames which this end sends with ``HostNetwork/sharingMark``.
        package var nic: Int32?

        package init(bound: String, name: String, mtu: Int) {
            self.bound = bound
            self.name = name
            self.mtu = mtu
        }
    }

    package var pairs: [Pair] = []
    package var rules = RuleSet()
    package var routingRules: [RoutingRule] = []
    /// Whether the host needs the ``FlushGuard``.
    package var isGuarded = false
    /// The translations that ``rules`` have. Tracked connections that contradict them end.
    package var forwards: [PortForward] = []
    /// The same for VIP objects, which may be tens of thousands.
    package var vips: [VIPFrontend: VIPTarget] = [:]
    /// Provider addresses, which pass untranslated, and their links.
    package var routed: [Prefix: EgressID] = [:]
    /// The overlay's MACs on shared Linux bridges, by interface index.
    package var localMACs: [Int32: Set<MACAddress>] = [:]
    /// The families that the host has to forward.
    package var forwarding: Set<AddressFamily> = []
    /// NICs that receive frames for any MAC.
    package var promiscuous: Set<String> = []
    /// The lowest values of sysctls, by path. They are never lowered again.
    package var minimums: [String: Int] = [:]

    /// The mark of frames between a shared NIC's pair and the NIC.
    package static let sharingMark: UInt32 = 0x5e00_0400

    package init() {}
}
