// SPDX-License-Identifier: Apache-2.0
import Datapath
import Fabric
import Simulation
import Topology
import Wire

/// Packets for a port that isn't ready. It may be moving to this host, of which the sender has learned first, or its zone may be
/// closed. Pure: callers pass the time.
struct MovedPortBuffer {
    private struct Stray {
        var packet: OwnedPacket
        var port: Tag
        var until: UInt64
    }

    private var strays: [Stray] = []
    private var ofPort: [Tag: Int] = [:]
    var count: Int { strays.count }

    /// Holds a packet for a port. Returns false if there is no room.
    mutating func hold(_ packet: borrowing UpcallPacket, for port: Tag, until: UInt64) -> Bool {
        guard strays.count < AgentLimits.straysPerThread, ofPort[port, default: 0] < AgentLimits.straysPerPort else {
            return false
        }
        strays.append(
            Stray(packet: packet.owned(), port: port, until: until))
        ofPort[port, default: 0] += 1
        return true
    }

    /// Takes out packets whose port is here now, and those that have waited long enough, in order of arrival.
    mutating func take(now: UInt64, isHere: (Tag) -> Bool) -> [OwnedPacket] {
        if strays.isEmpty { return [] }
        var taken: [OwnedPacket] = []
        strays.removeAll { stray in
            guard stray.until <= now || isHere(stray.port) else { return false }
            taken.append(stray.packet)
            ofPort.countDown(stray.port)
            return true
        }
        return taken
    }
}

extension PacketThread {
    /// Holds a packet that came by tunnel, if its port isn't here. Returns false if it has to be decided now.
    func holdsStray(_ packet: borrowing UpcallPacket) -> Bool {
        guard let port = epoch.absentPort(of: packet.key).map(epoch.fabric.tag) else { return false }
        guard strays.hold(packet, for: port, until: now &+ AgentLimits.strayNanoseconds) else {
            // Such a packet is relayed instead, unless another host has relayed it already.
            if UInt32(truncatingIfNeeded: packet.key.tunnelID) & TunnelKeys.sentOn != 0 { noteFullQueue(at: port) }
            return false
        }
        counters.strays &+= 1
        return true
    }

    /// Decides the packets whose port is here now, and those that have waited long enough.
    func releaseStrays(_ thread: any DatapathThread) {
        let taken = strays.take(now: now) { tag in
            epoch.fabric.port(tag).map { epoch.number(of: $0) != nil } ?? true
        }
        for packet in taken { packet.parsed { receive($0, .again(since: now, times: 0), thread) } }
    }
}
