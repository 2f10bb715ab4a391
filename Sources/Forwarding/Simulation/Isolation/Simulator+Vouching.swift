// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Topology
import Wire

/// Keeps machines from opening their neighbors' security groups.
///
/// All ports of a bridge share its connections, and groups let known connections pass. A machine could begin one by
/// sending a packet for a guarded address to another MAC, or by sending as that address. So a connection of a guarded
/// address is stored only if a port with this address vouches for it: by sending the first packet, or by accepting it.
/// The packet that opens a blocked connection is a first one, too.
extension Simulator {
    @inline(__always)
    mutating func demandVouching(_ tuple: ConnectionTuple, _ place: FilterContext) {
        let port = portRecords[Int(place.inPort >= 0 ? place.inPort : place.outPort)]
        if !port.isRouter, bridgeRecords[Int(port.device)].hasGuardedPorts { demandVouching(tuple, on: port.device) }
    }

    /// Notes whether the connection that was proposed last has a guarded address at either end.
    @inline(never)
    private mutating func demandVouching(_ tuple: ConnectionTuple, on bridge: Int32) {
        let bit: UInt64 = 1 << UInt64(verdict.connections.count - 1)
        depend(on: bridgeRecords[Int(bridge)].stationsTag)
        if isForged(tuple.source, on: bridge) || isForgedRequestToSender(tuple, on: bridge) {
            current.unvouched |= bit
            current.vouchable &= ~bit
        } else if isGuarded(tuple.destination, on: bridge) {
            current.unvouched |= bit
            current.vouchable |= bit
        }
    }

    /// Whether the packet's sender is in the same network as the guarded port that has its source. Senders in other
    /// networks may be routers.
    private mutating func isForged(_ source: IPAddress, on bridge: Int32) -> Bool {
        guard current.ingressPort >= 0 else { return false }
        let sender = portRecords[Int(current.ingressPort)]
        guard !sender.isRouter, sender.device == bridge, !mayUse(source, sender) else { return false }
        if sender.vlanKind == .trunk {
            verdict.mask.include(.vlan)
            let tag = original.vlanTCI & 0x0fff
            if tag != 0, tag != sender.vlan { return false }
        }
        guard let station = declaredNeighbor(bridge: bridge, vlan: sender.vlan, address: source) else { return false }
        let owner = portRecords[Int(station.owner)]
        return station.isShared || owner.receivedChain >= 0 && owner.attachment != .none
    }

    /// Whether a workload with an egress chain sends to one of its own addresses, from a foreign source that port security
    /// allows only because of the VLAN tag. Its untagged packets to that source would skip the chain as replies.
    private mutating func isForgedRequestToSender(_ tuple: ConnectionTuple, on bridge: Int32) -> Bool {
        guard current.uncheckedPort >= 0 else { return false }
        let sender = portRecords[Int(current.uncheckedPort)]
        return sender.egress >= 0 && sender.device == bridge && mayUse(tuple.destination, sender)
            && !mayUse(tuple.source, sender)
    }

    /// Lets a port that accepted the packet vouch for the connections to its addresses.
    @inline(never)
    mutating func vouch(by port: InPlace<PortRecord>) {
        guard !port.isRouter else { return }
        let zone = bridgeRecords[Int(port.device)].tag
        for index in verdict.connections.indices where (current.unvouched & current.vouchable) >> UInt64(index) & 1 == 1
        {
            let use = verdict.connections[index]
            if use.zone == zone, mayUse(use.tuple.destination, port) { current.unvouched &= ~(1 << UInt64(index)) }
        }
    }

    /// Removes the connections that no port vouched for. The packet itself goes on.
    @inline(never)
    mutating func forgetUnvouched() {
        for index in verdict.connections.indices.reversed() where current.unvouched >> UInt64(index) & 1 == 1 {
            verdict.connections.remove(at: index)
        }
    }

    mutating func mayUse(_ address: IPAddress, _ port: InPlace<PortRecord>) -> Bool {
        if fabric.owns(port, address) || address.v6?.embeddedMAC == port.mac { return true }
        for offset in 0..<Int(port.allowedCount)
        where fabric.tables.allowed[Int(port.allowedStart) + offset].prefix.contains(address) { return true }
        return false
    }
}
