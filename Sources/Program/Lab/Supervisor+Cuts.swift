// SPDX-License-Identifier: Apache-2.0
import CLinux
import Linux
import Manifest
import Netlink
import Synchronization
import Wire

/// Cuts between hosts. The switch drops the packets, at its end of the receiver's cable, so no host sees a filter.
extension Supervisor {
    func begin(_ cuts: [Cut]) throws {
        try requireSwitches()
        for host in cuts.flatMap({ [$0.from, $0.to] }) { try requireHost(host) }
        try world.withLock { try filter(by: $0.cuts.union(cuts), &$0) }
    }

    func end(_ cuts: [Cut]) throws {
        try world.withLock { world in
            if let unknown = cuts.first(where: { !world.cuts.contains($0) }) {
                throw LabError("there is no cut of \(unknown)", "selvage lab status lists the cuts")
            }
            try filter(by: world.cuts.subtracting(cuts), &world)
        }
    }

    /// Puts exactly these cuts in force.
    func filter(by cuts: Set<Cut>, _ world: inout World) throws {
        let byReceiver = Dictionary(grouping: cuts, by: \.to)
        if let crowded = byReceiver.first(where: { $0.value.count > Cut.mostToHost }) {
            throw LabError("\(crowded.key): more than \(Cut.mostToHost) cuts toward one host", "remove some cuts")
        }
        let control = try TrafficControl()
        let holders = try control.holders()
        for receiver in Set(cuts.symmetricDifference(world.cuts).map(\.to)) {
            for zone in 0..<LabPlan.mostZones where interfaceExists(Self.cableName(receiver, zone)) {
                let index = try RouteNetlink().index(of: Self.cableName(receiver, zone))
                if holders[index] == nil { _ = try control.addHolder(to: index) }
                let senders = try (byReceiver[receiver] ?? []).compactMap { cut in
                    try mac(of: cut.from, zone: zone, world).map { (cut, $0) }
                }
                for (cut, _) in senders where cut.mtu != nil {
                    // The filter would take a batch of small segments for one large packet.
                    try world.hosts[cut.from]?.inside { Supervisor.sendSinglePackets(by: "eth\(zone)") }
                }
                try control.add(.drop(.egress, priority: 1, program: CutFilter.program(senders)), to: index)
            }
        }
        world.cuts = cuts
    }

    /// The MAC of a host's card; `nil` if the host isn't in that zone.
    private func mac(of host: String, zone: Int, _ world: World) throws -> MACAddress? {
        try world.hosts[host]?.inside {
            interfaceExists("eth\(zone)") ? MACAddress(bits: cl_interface_mac("eth\(zone)")) : nil
        }
    }
}
