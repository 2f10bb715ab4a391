// SPDX-License-Identifier: Apache-2.0
import Wire

/// A connection that the host's routing and firewall must let pass. Its request and its reply are injected where real ones
/// arrive, and are dropped after the last rule, so they reach neither the network nor a workload.
package struct HostProbe: Sendable, Hashable {
    /// The interfaces where the request and the reply arrive.
    package var input: String
    package var output: String
    /// The request before and after the host's NAT.
    package var request: ConnectionTuple
    package var translated: ConnectionTuple
    package var isOfProviderAddress = false

    /// The veth pair from which tc redirects probes.
    package static let link = "sel-probe"
    package static let peerLink = "sel-sink"
    /// The chain that reports and drops the probes that have passed.
    package static let endChain = "probe_end"
    /// The chain whose refusals are intended.
    package static let policyChain = "egress_policy"
    /// Packet priorities, which nobody outside the host can set. A traced probe reports every rule that it matches.
    package static let (priority, tracedPriority): (Int32, Int32) = (0x5e1f_0001, 0x5e1f_0002)
    package static let clientPort: UInt16 = 29_998

    /// Stands for the Internet. These are unused addresses of AS112 (RFC 7534): unlike documentation addresses, they have
    /// routes in a full BGP table and pass bogon filters.
    package static func remote(_ family: AddressFamily) -> IPAddress {
        family == .ipv4
            ? IPAddress(IPv4Address(bits: 0xc0af_30c8))
            : IPAddress(high: 0x2620_004f_8000_0000, low: 0xc8, family: .ipv6)
    }

    package init(input: String, output: String, request: ConnectionTuple, translated: ConnectionTuple) {
        (self.input, self.output, self.request, self.translated) = (input, output, request, translated)
    }

    var isEgress: Bool { request.destination == Self.remote(request.family) }
    /// The node's own one of the two interfaces.
    var pair: String { isEgress ? input : output }
    var mark: UInt32 { EgressID(interface: pair)?.mark ?? HostMark.base }

    var isUntranslated: Bool { request == translated }
    var isOfAnnouncedVIP: Bool { isUntranslated && !isOfProviderAddress }

    var summary: String {
        if isOfProviderAddress {
            return isEgress
                ? "egress from provider address \(request.source) via \(output)"
                : "provider address \(request.destination) on \(input)"
        }
        if isOfAnnouncedVIP { return "announced VIP \(request.destination) on \(input)" }
        let family = request.family == .ipv4 ? "IPv4" : "IPv6"
        return isEgress
            ? "\(family) egress via \(output)" : "published port \(request.destinationPort) on \(input) (\(family))"
    }
}

/// Another program's rule or setting that stops the node's packets.
package struct HostConflict: Sendable, Equatable {
    /// The firewall table; `nil` if the cause lies elsewhere.
    package var table: String?
    package var cause: String
    package var remedy: String
    package var isOfUntranslatedVIP = false
}
