// SPDX-License-Identifier: Apache-2.0
import Fabric
import Topology
import Wire

/// Uplinks and their routing daemons. Packets for the daemon are handed to it unchanged, ahead of filters and translations.
/// Packets that it sends leave by the uplink. The router itself answers ARP and ND, so that forwarding doesn't need the daemon.
extension Simulator {
    /// Sends a packet of an uplink's daemon out of the uplink.
    mutating func sendForDaemon(_ index: Int32, _ port: InPlace<PortRecord>) {
        verdict.mask.include(.etherSource)
        guard port.companion >= 0 else { return drop(.unplugged, at: index) }
        let uplink = portRecords[Int(port.companion)]
        depend(on: uplink.tag)
        // The daemon may send only from the uplink's MAC.
        guard key.etherSource == uplink.mac else { return drop(.spoofedMAC, at: index) }
        guard uplink.attachment == .local else { return drop(.unplugged, at: port.companion) }
        guard uplink.isEnabled else { return drop(.portDisabled, at: port.companion) }
        if isTracing { note("out", Int(port.companion), "sent by the routing daemon on this host") }
        emit(.local(PortIndex(port.companion)))
    }

    /// Hands packets that are for an uplink's daemon to it. True: the frame goes no further.
    mutating func reachesDaemon(_ index: Int32, _ port: InPlace<PortRecord>) -> Bool {
        verdict.mask.include(.etherDestination)
        let isGroup = key.etherDestination.isGroup
        guard isGroup || key.etherDestination == port.mac else { return false }
        verdict.mask.include(.vlan)
        if key.hasVLAN { return false }
        switch key.etherType {
        case EtherType.arp:
            // Replies to the daemon's requests also go to the router, which learns from them. The router alone answers requests.
            verdict.isCacheable = false
            if key.ipProtocol == 2, !isGroup { hand(to: port, "reply to the routing daemon") }
            return false
        case EtherType.ipv4, EtherType.ipv6: return isForDaemon(index, port, isGroup)
        default:
            // Protocols directly on Ethernet, such as IS-IS.
            hand(to: port, "non-IP frame")
            return true
        }
    }

    private mutating func isForDaemon(_ index: Int32, _ port: InPlace<PortRecord>, _ isGroup: Bool) -> Bool {
        let destination = key.ipDestination
        let width = destination.family.width
        let isV4 = destination.family == .ipv4
        // Groups of the link (RFC 5771 section 4, RFC 4291 section 2.7).
        let link =
            isV4
            ? Prefix(IPAddress(IPv4Address(bits: 0xe000_0000)), length: 24)
            : Prefix(IPAddress(high: 0xff02 << 48, low: 0, family: .ipv6), length: 16)
        verdict.mask.includeDestination(
            prefix: rounded(min(link.length, destination.commonPrefix(link.address) + 1), width))
        if link.contains(destination) {
            if isV4 {
                hand(to: port, "link-local multicast")
                return true
            }
            return isDiscovery(port, isForAll: true)
        }
        if isGroup { return false }
        guard isOwn(port, destination, width) else { return false }
        verdict.mask.include(.ipProtocol)
        switch key.ipProtocol {
        case IPProtocol.icmpv6 where !isV4: return isDiscovery(port, isForAll: false)
        case IPProtocol.icmp, IPProtocol.icmpv6, IPProtocol.sctp: return false
        case IPProtocol.tcp, IPProtocol.udp: break
        default:
            // OSPF and the like.
            hand(to: port, "protocol other than TCP, UDP, SCTP or ICMP")
            return true
        }
        verdict.mask.include(.ipFragment)
        guard key.ipFragment != FragmentKind.later else { return false }
        verdict.mask.include(.destinationPort)
        if key.ipProtocol == IPProtocol.udp {
            guard DaemonPorts.liveness.contains(key.destinationPort) else { return false }
            hand(to: port, "BFD packet")
            return true
        }
        if key.destinationPort != DaemonPorts.bgp {
            guard readPort(key.sourcePort, isSource: true, in: PortRange(DaemonPorts.bgp, DaemonPorts.bgp)) else {
                return false
            }
        }
        // Machines that share the port's address may use BGP with others, and strangers must not reach the daemon. If the
        // configuration has a snippet, only the operator knows the peers, so all are accepted.
        if let peers = fabric.tables.daemonPeers[index] {
            verdict.mask.includeSource(prefix: width)
            guard peers.contains(key.ipSource) else { return false }
        }
        hand(to: port, "BGP packet")
        return true
    }

    /// Hands a packet of the link to the daemon, except for neighbor discovery that the router answers. Advertisements go to
    /// both. True: the frame goes no further.
    private mutating func isDiscovery(_ port: InPlace<PortRecord>, isForAll: Bool) -> Bool {
        verdict.mask.include(.ipProtocol)
        var type: UInt8 = 0
        if key.ipProtocol == IPProtocol.icmpv6 {
            verdict.mask.include(.ipFragment)
            verdict.mask.include(.sourcePort)
            type = UInt8(truncatingIfNeeded: key.sourcePort)
        }
        if type == ICMPv6.neighborSolicitation || !isForAll && type != ICMPv6.neighborAdvertisement { return false }
        verdict.isCacheable = false
        hand(to: port, isForAll ? "link-local multicast" : "reply to the routing daemon")
        return type != ICMPv6.neighborAdvertisement
    }

    /// Whether a destination is one of the port's addresses. Matches only the bits that decide.
    private mutating func isOwn(_ port: InPlace<PortRecord>, _ destination: IPAddress, _ width: Int) -> Bool {
        for offset in 0..<Int(port.addressCount)
        where isSame(fabric.addresses[Int(port.addressStart) + offset].address, destination, width) {
            return true
        }
        return width == 128 && isSame(IPAddress(IPv6Address.linkLocal(for: port.mac)), destination, width)
    }

    private mutating func isSame(_ address: IPAddress, _ destination: IPAddress, _ width: Int) -> Bool {
        guard address.family == destination.family else { return false }
        verdict.mask.includeDestination(prefix: rounded(min(width, destination.commonPrefix(address) + 1), width))
        return address == destination
    }

    /// Sends the frame to an uplink's daemon, unchanged.
    mutating func hand(to uplink: InPlace<PortRecord>, _ reason: String) {
        let daemon = portRecords[Int(uplink.companion)]
        depend(on: daemon.tag)
        guard daemon.attachment == .local, daemon.isEnabled else { return drop(.unplugged, at: uplink.companion) }
        if isTracing { note("daemon", Int(uplink.companion), reason) }
        emit(.local(PortIndex(uplink.companion)))
    }
}

/// Ports of routing protocols.
enum DaemonPorts {
    /// RFC 4271.
    static let bgp: UInt16 = 179
    /// BFD: control, echo, multihop (RFC 5881, 5883).
    static let liveness: Set<UInt16> = [3784, 3785, 4784]
}
