// SPDX-License-Identifier: Apache-2.0
import Fabric
import Simulation
import Topology
import Wire

/// The outcome of packets, by names that outlast their fabric.
package final class PacketFate: Sendable, Equatable {
    /// `nil` for packets from tunnels.
    package let from: PortPath?
    /// The port that they left by, or were dropped at; `nil` if there were several.
    package let to: PortPath?
    package let drop: DropReason?
    /// In the order in which they matched.
    package let rules: [RuleName]
    /// Whether the sender's address was replaced before ``to``.
    package let isSourceTranslated: Bool

    package init(from: PortPath?, to: PortPath?, drop: DropReason?, rules: [RuleName], isSourceTranslated: Bool) {
        self.from = from
        self.to = to
        self.drop = drop
        self.rules = rules
        self.isSourceTranslated = isSourceTranslated
    }

    package static func == (a: PacketFate, b: PacketFate) -> Bool {
        a === b
            || (a.from, a.to, a.drop, a.rules, a.isSourceTranslated) == (
                b.from, b.to, b.drop, b.rules, b.isSourceTranslated
            )
    }

    /// The rule that dropped them, or the last that let them pass.
    package var decidingRule: RuleName? { [nil, .filtered, .filterRejected].contains(drop) ? rules.last : nil }
}

extension Verdict {
    /// See ``PacketFate/to``.
    func endPort(in fabric: Fabric) -> PortIndex? {
        guard outputs.count == 1 else { return drop == nil || drop == .consumed ? nil : dropPort }
        switch outputs[0].destination {
        case .local(let port): return port
        case .remote(_, let key): return fabric.port(ofKey: key) ?? fabric.port(ofTrackedKey: key)
        }
    }
}
