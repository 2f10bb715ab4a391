// SPDX-License-Identifier: Apache-2.0
import Datapath
import Fabric
import Simulation

/// Router advertisements and multicast queries that bridges send unasked. The first packet thread of a host sends them.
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
    }
}
