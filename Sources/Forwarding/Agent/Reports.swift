// SPDX-License-Identifier: Apache-2.0
import Datapath
import Fabric
import Simulation
import Topology
import Wire

/// A flow as tools show it.
package struct FlowReport: Sendable {
    package var id: FlowID
    /// The masked key.
    package var key: FlowKey
    /// Bits of the key that the flow matches.
    package var mask: FlowMask
    package var actions: [Action]
    /// The reason why it drops its packets, if it does.
    package var drop: DropReason?
    package var statistics: FlowStatistics
    package var ageNanoseconds: UInt64
    /// Nanoseconds since its last packet; `nil`: it had none.
    package var idleNanoseconds: UInt64?
    /// Its ingress port, `tunnel`, or `gone` if that port isn't bound any longer.
    package var ingress: String
    /// Whether it doesn't expire.
    package var isStanding: Bool

    init(_ record: FlowRecord, mask: FlowMask, epoch: Epoch, now: UInt64) {
        id = record.id
        key = mask.apply(record.sample)
        self.mask = mask
        actions = record.actions
        drop = record.drop
        statistics = record.statistics
        ageNanoseconds = now &- record.installed
        let used = record.statistics.usedNanoseconds
        idleNanoseconds = used == 0 ? nil : now > used ? now - used : 0
        switch epoch.ingress(record.sample.inPort) {
        case .exterior(let port): ingress = epoch.fabric.path(port).description
        case .tunnel: ingress = "tunnel"
        case nil: ingress = "gone"
        }
        isStanding = record.isStanding || record.isPermanent
    }
}

/// A port of the datapath as tools show it.
package struct PortReport: Sendable {
    package var status: PortStatus
    /// The virtual port that is bound to it.
    package var bound: PortPath?
}

/// A virtual port that is bound to this host.
package struct BindingReport: Sendable {
    package var port: PortPath
    package var interface: String
    /// Its number in the datapath; `nil` while it isn't bound.
    package var number: PortNumber?
    /// The reason why it isn't bound, if it isn't.
    package var problem: String?
}
