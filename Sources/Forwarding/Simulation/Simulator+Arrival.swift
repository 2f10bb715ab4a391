// SPDX-License-Identifier: Apache-2.0
import Fabric
import Topology
import Wire

/// The receiving end of tunnels. The tunnel key alone decides which local ports get a packet. So flows are installed before the
/// first packet, which then needs no decision.
extension Simulator {
    /// Simulates a packet that arrived through a tunnel, under the key of a port or the flood key of a bridge.
    ///
    /// Hosts put a port's move in force one after another. Packets for a port that has moved are sent on to its new host, but
    /// only once (``TunnelKeys/sentOn``).
    package mutating func simulateArrival(_ packet: borrowing SimulatedPacket, key tunnelKey: UInt32) {
        if let pass = packet.key.trackingPass { return simulateLookedUp(packet, pass) }
        begin(packet)
        verdict.mask.include(.inPort)
        verdict.mask.include(.tunnelID)
        if let index = fabric.tables.portOfKey.first(UInt64(tunnelKey & ~TunnelKeys.sentOn)) {
            arrive(packet, at: index, key: tunnelKey)
        } else if let port = fabric.port(ofTrackedKey: tunnelKey & ~TunnelKeys.sentOn) {
            arriveTracked(packet, at: port, key: tunnelKey)
        } else if let index = fabric.tables.bridgeOfKey.first(UInt64(tunnelKey)) {
            arriveFlooded(on: index, packet)
        } else {
            verdict.drop = .unknownKey
        }
        finish()
    }

    mutating func arrive(_ packet: borrowing SimulatedPacket, at index: Int32, key tunnelKey: UInt32) {
        let wasSentOn = tunnelKey & TunnelKeys.sentOn != 0
        let port = portRecords[Int(index)]
        depend(on: port.tag)
        if isTracing { note("in", Int(index), "via tunnel with key \(hexKey(port.tunnelKey))") }
        guard port.isEnabled else { return drop(.portDisabled, at: index) }
        if port.attachment == .remote, !wasSentOn, port.host >= 0 {
            let host = fabric.hosts[Int(port.host)]
            depend(on: host.tag)
            guard host.isReachable else { return drop(.noTunnel, at: index) }
            if isTracing { note("out", Int(index), "relayed to host \(fabric.hostNames[Int(port.host)])") }
            return emit(.remote(HostIndex(port.host), key: tunnelKey | TunnelKeys.sentOn))
        }
        guard port.attachment == .local else { return drop(.notHere, at: index) }
        // A host without a tunnel to the active port sends here. Its frames would draw traffic to a port that accepts none.
        guard carries(index, port) else { return drop(.standby, at: index) }
        guard fitsOnArrival(index, port, packet) else { return }
        if isTracing { note("out", Int(index), "delivered on this host") }
        emit(.local(PortIndex(index)))
    }

    private mutating func arriveFlooded(on device: Int32, _ packet: borrowing SimulatedPacket) {
        let bridge = bridgeRecords[Int(device)]
        depend(on: bridge.tag)
        depend(on: bridge.floodTag)
        if isTracing { note("flood", bridge: device, "via tunnel with key \(hexKey(bridge.floodKey))") }
        var vlan: UInt16 = 0
        if bridge.isVLANAware {
            verdict.mask.include(.vlan)
            vlan = key.hasVLAN ? key.vlanTCI & 0x0fff : 0
        }
        var wanted: [Int32]?
        if bridge.snoopsMulticast {
            verdict.mask.include(.etherType)
            verdict.mask.include(.etherDestination)
            if key.etherDestination.isGroup {
                switch groupReach(bridge, device, vlan, at: -1, packet) {
                case .all: break
                case .ports(let ports), .routers(let ports): wanted = ports
                }
            }
        }
        let savedKey = key
        for offset in 0..<Int(bridge.floodPortCount) {
            let out = fabric.floodPorts[Int(bridge.floodPortStart) + offset]
            let port = portRecords[Int(out)]
            depend(on: port.tag)
            // Ports with outbound filters or the like get their copy under their own key, from the host that decided it.
            if let wanted, !wanted.contains(out) { continue }
            guard port.attachment == .local, !port.needsOwnCopy, bridge.outbound < 0, setTag(for: port, vlan) else {
                continue
            }
            if isTracing { note("out", Int(out), "delivered on this host") }
            emit(.local(PortIndex(out)))
            (key, current.headerIndex) = (savedKey, 0)
        }
        if verdict.outputs.isEmpty { verdict.drop = wanted == nil ? .nobodyElse : .nobodyJoined }
    }
}
