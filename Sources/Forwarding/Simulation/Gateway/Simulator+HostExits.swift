// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Topology
import Wire

/// Host egress that must leave through one particular host: that of a provider's address, or the one that publishes a UDP port.
/// The router decides after SNAT, so the same rule serves workloads' own addresses, floating IPs, NAT rules and VIPs.
extension Simulator {
    /// The port for a packet that the default route sends to this host.
    @inline(never)
    mutating func exit(insteadOf local: Int32) -> Int32 {
        for exit in fabric.tables.exits[portRecords[Int(local)].device] ?? [] where readsSource(in: exit.sources) {
            if let ports = exit.udpPorts {
                // The workload's own host is a working way to the peer, unlike for a provider's address.
                guard isDatagram(from: ports), !hasFailed(hostOf: exit.port) else { continue }
            }
            if isTracing, exit.port != local {
                let reason = exit.udpPorts == nil ? "has the provider address" : "publishes this port of"
                let host = fabric.hostNames[Int(portRecords[Int(exit.port)].host)]
                note("router", router: portRecords[Int(local)].device, "\(host) \(reason) \(key.ipSource)")
            }
            return exit.port
        }
        return local
    }

    private mutating func isDatagram(from ports: PortRange) -> Bool {
        verdict.mask.include(.ipProtocol)
        verdict.mask.include(.ipFragment)
        guard key.ipProtocol == IPProtocol.udp else { return false }
        guard key.ipFragment == FragmentKind.later else { return readPort(key.sourcePort, isSource: true, in: ports) }
        return current.translating.tuple.map { ports.contains($0.sourcePort) } ?? false
    }

    private mutating func hasFailed(hostOf port: Int32) -> Bool {
        let host = fabric.hosts[Int(portRecords[Int(port)].host)].tag
        depend(on: .path(host: host))
        return state.hasFailed(host)
    }

    /// Whether an address of a packet that came in by a host is among the router's provider addresses.
    @inline(never)
    mutating func isProviderDestination(_ address: IPAddress, at port: Int32) -> Bool {
        let record = portRecords[Int(port)]
        guard record.isOutside, routerRecords[Int(record.device)].hasExits else { return false }
        for exit in fabric.tables.exits[record.device] ?? []
        where exit.udpPorts == nil && exit.sources.family == address.family {
            let common = address.commonPrefix(exit.sources.address)
            verdict.mask.includeDestination(prefix: rounded(min(common + 1, exit.sources.length), address.family.width))
            if common >= exit.sources.length { return true }
        }
        return false
    }

    /// Whether a packet for a provider's address claims to come from the router's own networks. Security groups would take its
    /// sender for a member. ICMP errors may come from there, because a host and its gateway may share a subnet with workloads.
    @inline(never)
    mutating func forgesInsideSource(at port: Int32, root: Int32, _ router: Tag) -> Bool {
        guard isProviderDestination(key.ipDestination, at: port), isSourceRoutedInside(root, router) else {
            return false
        }
        for field in [FlowField.ipProtocol, .ipFragment] { verdict.mask.include(field) }
        guard isICMP, key.ipFragment != FragmentKind.later else { return true }
        verdict.mask.include(.sourcePort)
        return !Self.isError(UInt8(truncatingIfNeeded: key.sourcePort), key.etherType == EtherType.ipv6)
    }
}
