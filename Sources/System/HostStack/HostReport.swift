// SPDX-License-Identifier: Apache-2.0

/// A change by another program to the node's resources on its host, for the operator.
public struct HostReport: Sendable, Equatable {
    /// The kind of resource that was changed.
    public enum Kind: String, Sendable, CaseIterable {
        case datapath, ports, chains, queues, filters, rules, links, ipsec, forwarding
    }
    public var kind: Kind
    public var text: String

    public init(_ kind: Kind, _ text: String) { (self.kind, self.text) = (kind, text) }

    /// Names of programs, to begin a sentence with.
    package static func authors(_ names: Set<String>) -> String {
        names.isEmpty ? "another program" : names.sorted().joined(separator: " or ")
    }

    /// Interfaces that a report names. It only counts the others.
    private static let named = 3

    package static func list(_ names: [String]) -> String {
        let names = names.sorted()
        let others = names.count > named ? " and \(names.count - named) more" : ""
        return names.prefix(named).joined(separator: ", ") + others
    }
}
