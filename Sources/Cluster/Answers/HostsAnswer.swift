// SPDX-License-Identifier: Apache-2.0

/// A list that all hosts add to.
package struct HostsAnswer<Item: Codable & Sendable>: Codable, Sendable {
    package var items: [Item]
    /// Hosts that didn't answer.
    package var silent: [String]

    package init(items: [Item], silent: [String]) {
        self.items = items
        self.silent = silent
    }
}
