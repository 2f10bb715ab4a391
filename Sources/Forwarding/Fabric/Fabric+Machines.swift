// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

extension Fabric {
    /// False for the hypervisor's own frames at a guest's port. Proxmox's firewall bridge sends IGMP before the guest arrives.
    package func isFromWorkload(_ key: FlowKey, at index: PortIndex) -> Bool {
        guard let port = topology.ports[path(index)], port.guest != nil else { return true }
        return key.etherSource == port.mac
    }

    /// The MAC that a frame shows for a port's machine, if the cluster hasn't stored this MAC yet.
    ///
    /// The first frame counts. Later, another MAC counts if it claims one of the port's addresses. Security groups bind the
    /// machine to its first MAC.
    package func newMAC(in key: FlowKey, at port: PortIndex) -> MACAddress? {
        let record = ports[Int(port.value)]
        guard record.macSource != .configured else { return nil }
        let source = key.etherSource
        guard !source.isGroup, source != .zero else { return nil }
        // A machine in a group must not keep its choice of MACs by tagging all that it sends.
        guard !key.hasVLAN || record.sentChain >= 0 else { return nil }
        if record.macSource == .awaited {
            // The machine may also send from its allowed MACs. These don't identify it.
            let isAllowed = (0..<Int(record.allowedCount)).contains {
                tables.allowed[Int(record.allowedStart) + $0].mac == source
            }
            return isAllowed ? nil : source
        }
        guard source != record.mac, record.sentChain < 0 else { return nil }
        let claimed: IPAddress
        if key.etherType == EtherType.arp, key.arpSource == source {
            claimed = key.ipSource
        } else if key.arpTarget == source, let target = key.advertisedNeighbor {
            claimed = IPAddress(target)
        } else {
            return nil
        }
        return tables.owns(record, claimed) ? source : nil
    }
}

extension FlowKey {
    /// The target of a neighbor advertisement (RFC 4861 section 4.4); `nil`: the packet is another one.
    package var advertisedNeighbor: IPv6Address? {
        guard etherType == EtherType.ipv6, ipProtocol == IPProtocol.icmpv6, ipFragment == FragmentKind.none,
            sourcePort == UInt16(ICMPv6.neighborAdvertisement)
        else { return nil }
        return ndTarget
    }
}

extension IPv6Address {
    /// The MAC that a link-local address is made of; `nil`: it is another kind of address.
    package var embeddedMAC: MACAddress? {
        let mac = MACAddress(bits: (low >> 40 ^ 0x02_0000) << 24 | low & 0xff_ffff)
        return self == .linkLocal(for: mac) ? mac : nil
    }
}
