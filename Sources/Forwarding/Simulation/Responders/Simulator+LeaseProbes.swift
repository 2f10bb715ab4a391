// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Topology
import Wire

/// DHCP on a bridge whose leases may be incomplete, because they come from a snapshot. Until all workloads must have renewed
/// theirs, an address is probed before it is offered (RFC 2131 section 2.2), and ARP packets count as leases. DHCPv6 clients
/// probe by themselves (RFC 8415 section 18.2.10.1).
extension Simulator {
    /// Sends a probe in place of the first offer of an address. The client repeats its request within seconds.
    mutating func probes(_ address: IPv4Address, for client: LeaseClient, from mac: MACAddress, _ index: Int32) -> Bool
    {
        let bridge = bridgeRecords[Int(client.port.device)].tag
        guard client.own == nil, state.lease(of: Lease.uncertaintyMark, bridge: bridge) != nil else { return false }
        let reservation = Lease(client: client.identity, seconds: Lease.probeSeconds)
        if state.lease(of: IPAddress(address), bridge: bridge) == reservation { return false }
        if isTracing { note("dhcp", Int(index), "leases were restored: probing \(address) before offering it") }
        verdict.learned.append(.lease(IPAddress(address), bridge: bridge, port: client.port.tag, reservation))
        let probe = Frame.arp(
            operation: 1, sender: (mac, IPv4Address(bits: 0)), target: (.zero, address), etherDestination: .broadcast)
        answer(probe, from: index, isFromBridge: true)
        return true
    }

    /// Sends the probe to all ports, also to that of the client: it may be a cable.
    mutating func floodProbe(from index: Int32, _ packet: borrowing SimulatedPacket) {
        let device = portRecords[Int(index)].device
        flood(bridgeRecords[Int(device)], device, 0, from: index, packet)
        leave(index, from: -1, packet)
    }

    /// Records the sender of an ARP packet as the holder of its address.
    mutating func noteLease(ofARPAt index: Int32, _ bridge: InPlace<BridgeRecord>) {
        let (port, address) = (portRecords[Int(index)], key.ipSource)
        guard port.attachment != .peer, let program = fabric.tables.responders[port.device]?.dhcp,
            state.lease(of: Lease.uncertaintyMark, bridge: bridge.tag) != nil,
            let network = program.networks.first(where: { $0.pool.mayLease(address) }),
            fabric.neighbor(bridge: port.device, vlan: 0, address: address)?.port != index,
            !fabric.isAllowed(address, on: port.device)
        else { return }
        let (tag, seconds) = (bridge.tag, network.subnet.lease)
        let restoredSeconds = Lease.restoredSeconds(for: seconds)
        var own = Lease(
            client: Lease.identity(of: key.etherSource, .ipv4, at: port.sentChain >= 0 ? port.tag : nil) | 1,
            seconds: seconds)
        if let known = state.lease(of: address, bridge: tag) {
            guard let holder = state.port(leasing: address, bridge: tag) else { return }
            if known.seconds == Lease.probeSeconds {
                if holder == port.tag, key.ipProtocol != 2 { return }
            } else if holder == port.tag {
                guard known.seconds == restoredSeconds else { return }
                own.client = known.client
            } else if known.seconds != restoredSeconds {
                // The holder keeps its lease. Displacing the sender's raises the alarm.
                verdict.learned += [
                    .lease(address, bridge: tag, port: port.tag, own),
                    .lease(address, bridge: tag, port: holder, known),
                ]
                return
            }
        }
        if let other = state.address(of: own.client, bridge: tag), other != address {
            if state.lease(of: other, bridge: tag)?.seconds == restoredSeconds {
                // The snapshot has the workload's earlier address.
                verdict.learned.append(.lease(other, bridge: tag, port: port.tag, Lease(client: 0, seconds: 1)))
            } else {
                // A second address is only held back.
                own = Lease(client: 0, seconds: Self.declined)
            }
        }
        verdict.learned.append(.lease(address, bridge: tag, port: port.tag, own))
    }
}
