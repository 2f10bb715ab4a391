// SPDX-License-Identifier: Apache-2.0
import HostStack
import Netlink

/// The interfaces of this host that are bound to a port, or were. An interface stays here until it disappears, an operator
/// releases it, or the host turns out to depend on it. Until then its machine never reaches the host's own stack.
package struct InterfaceLedger: Sendable, Equatable {
    /// The relation of an interface to the datapath.
    package enum State: Sendable, Equatable {
        /// The datapath has the interface, and keeps its frames from the host's stack.
        case guarded
        /// The datapath has the interface, but can't keep its frames from the host's stack.
        case unguarded
        /// No port has the interface.
        case closed
    }

    /// An interface's record.
    package struct Entry: Sendable, Equatable {
        /// The port that had the interface last; empty if that isn't known.
        package var port: String
        package var state: State
        /// The interface's `accept_ra` before the node set it to 0.
        package var acceptRA: UInt8

        package init(port: String, state: State, acceptRA: UInt8 = 0) {
            self.port = port
            self.state = state
            self.acceptRA = acceptRA
        }
    }

    /// By index, so that an interface keeps its entry under a new name, and a new one of its name has none.
    package var entries: [Int32: Entry] = [:]

    package init() {}

    /// Notes that these ports give up their interfaces.
    package mutating func unbind(where isLeaving: (_ port: String) -> Bool) {
        for (index, entry) in entries where entry.state != .closed && isLeaving(entry.port) {
            entries[index]?.state = .closed
        }
    }

    /// The rules that keep these interfaces from the host.
    package func rules(_ links: LinkStack) -> [Int32: InterfaceFilters.Rule] {
        var rules: [Int32: InterfaceFilters.Rule] = [:]
        for (index, entry) in entries where entry.state != .guarded {
            let vlans = links[index].map { links.vlans(on: $0.name) } ?? []
            rules[index] = entry.state == .closed ? .closed(except: vlans) : .closedInbound(except: vlans)
        }
        return rules
    }

    // MARK: - Text

    /// The ledger for the next run: a line with `mark`, then index, `accept_ra` and port of each interface.
    ///
    /// - Parameter mark: identifies the boot and the network namespace, outside which the indexes mean nothing.
    package func text(mark: UInt32) -> String {
        entries.reduce(into: "\(mark)\n") { $0 += "\($1.key) \($1.value.acceptRA) \($1.value.port)\n" }
    }

    /// Reads ``text(mark:)``. All interfaces are closed. Damaged lines are left out, and so is all of a text with another mark.
    package init(text: String, mark: UInt32) {
        let lines = text.split(separator: "\n")
        guard lines.first == "\(mark)" else { return }
        for line in lines.dropFirst() {
            let words = line.split(separator: " ", maxSplits: 2, omittingEmptySubsequences: false)
            guard words.count == 3, let index = Int32(words[0]), index > 0, let acceptRA = UInt8(words[1]) else {
                continue
            }
            entries[index] = Entry(port: String(words[2]), state: .closed, acceptRA: acceptRA)
        }
    }
}
