// SPDX-License-Identifier: Apache-2.0

/// Finds the interfaces that have been gone for longer than their ports' `keep`. Pure: callers pass the time.
package struct PortCollector: Sendable {
    /// The time at which each missing interface is due, monotonic seconds.
    private var deadlines: [String: Double] = [:]
    private var hasLooked = false
    /// Multiplies `keep` for interfaces that are missing when the node starts: after a boot, runtimes come later.
    private static let startFactor = 5.0

    /// Marks interfaces that are connected with `keep` 0. An unmarked one of the same name is another machine's.
    package static let alias = "selvage"

    /// Whether an interface is named after a container's ID. No other workload reuses such a name, so it needs no mark.
    package static func isContainerName(_ name: String) -> Bool {
        name.count == 15 && name.hasPrefix("sv") && name.dropFirst(2).allSatisfy(\.isHexDigit)
    }

    package init() {}

    package var isWaiting: Bool { !deadlines.isEmpty }

    /// Returns the interfaces to release.
    ///
    /// - Parameter missing: the `keep` of each port whose interface is missing, by interface.
    package mutating func due(missing: [String: UInt32], now: Double) -> [String] {
        deadlines = deadlines.filter { missing[$0.key] != nil }
        for (interface, keep) in missing where deadlines[interface] == nil {
            deadlines[interface] = now + Double(keep) * (hasLooked ? 1 : Self.startFactor)
        }
        hasLooked = true
        return deadlines.filter { $0.value <= now }.keys.sorted()
    }
}
