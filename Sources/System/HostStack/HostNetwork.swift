// SPDX-License-Identifier: Apache-2.0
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
    /// The translations that ``rules`` have. Tracked connections that contradict them end.
    package var forwards: [PortForward] = []
    /// The families that the host has to forward.
    package var forwarding: Set<AddressFamily> = []
    /// NICs that receive frames for any MAC.
    package var promiscuous: Set<String> = []

    /// The mark of frames between a shared NIC's pair and the NIC.
    package static let sharingMark: UInt32 = 0x5e00_0400

    package init() {}
}

/// The number of a router's egress link on one host. The name of its interface keeps it across restarts.
///
/// Tenants may have equal addresses, so no route leads to a workload. A connection that comes by an egress link has the way's zone, one
/// that goes there has its mark, and packets are routed by these. Marks avoid the bits of Kubernetes, podman and Tailscale.
package struct EgressID: Sendable, Hashable {
    package let value: UInt8

    package static let prefix = "sel-way"
    package static let all = (1...255).map { EgressID(value: $0) }
    /// The mark of connections to published ports that go by an attachment.
    package static let attachedMark: UInt32 = 0x5e00_0000
    package static let marks = attachedMark + 1...attachedMark + 255
    package static let zones: ClosedRange<UInt16> = 0x5e01...0x5eff

    package var interface: String { "\(Self.prefix)\(value)" }
    package var mark: UInt32 { Self.attachedMark + UInt32(value) }
    package var zone: UInt16 { Self.zones.lowerBound - 1 + UInt16(value) }
}

extension EgressID {
    package init?(interface: String) {
        guard interface.hasPrefix(Self.prefix), let value = UInt8(interface.dropFirst(Self.prefix.count)), value > 0
        else { return nil }
        self.value = value
    }
}
