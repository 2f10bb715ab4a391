// SPDX-License-Identifier: Apache-2.0
import FlowTables
import Synchronization

/// The limits that have refused flow state since a node last looked.
package final class Shortages: Sendable {
    private let noted = Mutex<Set<Shortage>>([])
    /// A node shows fewer alarms than this.
    private static let limit = 256

    package func note(_ shortage: Shortage) { noted.withLock { if $0.count < Self.limit { $0.insert(shortage) } } }

    package func take() -> Set<Shortage> { noted.withLock { exchange(&$0, with: []) } }
}
