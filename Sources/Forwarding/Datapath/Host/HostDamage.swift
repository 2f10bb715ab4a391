// SPDX-License-Identifier: Apache-2.0
import HostStack
import Netlink

/// Changes by other programs to a datapath's resources on its host, as far as the datapath's user must act on them.
public struct HostDamage: Sendable {
    /// Ports that no longer carry packets. Remove them and add them again.
    public var lostPorts: Set<PortNumber> = []
    /// Whether all meters are gone.
    public var lostMeters = false
    /// Whether queues must be set again.
    public var lostQueues = false
    public var reports: [HostReport] = []

    public init() {}

    /// Records a change of the queues.
    mutating func note(_ change: UnderlayShaper.Change?) {
        lostQueues = change != nil
        guard case .lost? = change else { return }
        reports.append(
            HostReport(
                .queues,
                "another program removed the queues for guaranteed rates: they are restored unless it installed its own"
            ))
    }

    /// Whether nothing has to be set up again. ``reports`` don't count.
    public var needsNoSetup: Bool { lostPorts.isEmpty && !lostMeters && !lostQueues }
}
