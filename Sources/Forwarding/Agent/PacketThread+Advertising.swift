// SPDX-License-Identifier: Apache-2.0
import Datapath
import Fabric
import Simulation
import Wire

/// Frames that devices send unasked: router advertisements, multicast queries and announcements of addresses. The first packet
/// thread of each host sends them to the host's own ports. So every port gets one copy, and hosts needn't agree on a sender.
extension PacketThread {
    /// Updates the schedules for a new topology.
    func noteAdvertisements() {
        guard index == 0 else { return }
        advertised.note(epoch.fabric, now: now)
        groupSchedule.note(epoch.fabric, now: now)
    }

    func advertise(_ thread: any DatapathThread) {
        guard index == 0 else { return }
        var due: [(port: PortIndex, frames: [[UInt8]])] = []
        if now >= advertised.next { due += advertised.due(epoch.fabric, now: now) }
        if now >= groupSchedule.next { due += groupSchedule.due(epoch.fabric, state, now: now) }
        for (port, frames) in due {
            for frame in frames { send(frame, leaving: port, isFromBridge: true, thread, generation: 1) }
        }
        for address in addressSchedule.take(now: now) { announce(address, thread) }
    }

    private func announce(_ address: RouterAddress, _ thread: any DatapathThread) {
        let cable = address.cable.flatMap { epoch.fabric.port($0) }
        guard let port = epoch.fabric.port(address.port), let frame = epoch.fabric.announcement(of: address),
            address.cable == nil || cable != nil
        else { return }
        simulateGenerated(frame, leaving: port, false, [])
        learnFromVerdict(thread)
        simulator.keepLocalOutputs(only: cable)
        guard !simulator.verdict.outputs.isEmpty else { return }
        thread.execute(decision(for: FlowKey()).packetActions, on: OwnedPacket(bytes: frame))
    }
}
