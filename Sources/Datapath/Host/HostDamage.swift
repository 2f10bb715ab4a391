// SPDX-License-Identifier: Apache-2.0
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
                "another program removed the queues for what machines are promised: they are made again unless it has its own there"
            ))
    }

    /// Whether nothing has to be set up again. ``reports`` don't count.
    public var needsNoSetup: Bool { lostPorts.isEmpty && !lostMeters && !lostQueues }
}

/// A change by another program to the node's resources on its host, for the operator.
public struct HostReport: Sendable, Equatable {
    /// The kind of resource that was changed.
    public enum Kind: String, Sendable, CaseIterable { case datapath, ports, chains, queues, filters }
    public var kind: Kind
    public var text: String

    public init(_ kind: Kind, _ text: String) { (self.kind, self.text) = (kind, text) }

    /// Names of programs, to begin a sentence with.
    static func authors(_ names: Set<String>) -> String {
        names.isEmpty ? "another program" : names.sorted().joined(separator: " or ")
    }

    /// Interfaces that a report names. It only counts the others.
    private static let named = 3

    static func list(_ names: [String]) -> String {
        let names = names.sorted()
        let others = names.count > named ? " and \(names.count - named) more" : ""
        return names.prefix(named).joined(separator: ", ") + others
    }
}
