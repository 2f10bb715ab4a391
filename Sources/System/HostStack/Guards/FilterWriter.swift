// SPDX-License-Identifier: Apache-2.0
import Glibc
import Linux
import Netlink

/// Puts ``InterfaceFilters`` in force, and repairs them. Belongs to one thread at a time.
package struct FilterWriter: Sendable {
    private let control: TrafficControl
    private let monitor: FilterMonitor
    /// The rules in force, by index, as of the last notification.
    private var applied: [Int32: InterfaceFilters.Rule] = [:]
    /// Interfaces whose filters have to be read again.
    private var stale: Set<Int32> = []
    /// Reasons why interfaces lack their rule, by index. Each call of ``apply(_:)`` tries them again.
    package private(set) var failures: [Int32: String] = [:]

    /// Readable when filters may need repair.
    package var trigger: Int32 { monitor.descriptor }

    package init() throws {
        control = try TrafficControl()
        monitor = try FilterMonitor()
    }

    /// Finds the interfaces with filters of an earlier run. The next ``apply(_:)`` removes those that it doesn't want.
    package mutating func inherit() -> [Int32: Set<TrafficFilter>] {
        var found: [Int32: Set<TrafficFilter>] = [:]
        let effect: StaticString = "filters from a previous run may remain"
        let holders = DroppedErrors.attempt(effect) { [control] in try control.holders() }
        for (index, holder) in holders ?? [:] {
            let filters = DroppedErrors.unlessGone(effect) { try control.filters(of: index, holder).own }
            guard let filters, !filters.isEmpty else { continue }
            found[index] = filters
            stale.insert(index)
        }
        return found
    }

    /// Changes the filters that differ. Returns the interfaces whose filters another program had changed.
    package mutating func apply(_ network: InterfaceFilters) -> [Int32] {
        stale.formUnion(monitor.changed()?.filter { applied[$0] != nil } ?? Set(applied.keys))
        let due = stale.union(Set(applied.keys).union(network.rules.keys).filter { applied[$0] != network.rules[$0] })
        failures = [:]
        if due.isEmpty { return [] }
        let holders = Result { try control.holders() }
        var repaired: [Int32] = []
        for index in due {
            let rule = network.rules[index]
            do {
                let hasChanged = try write(rule?.filters ?? [], to: index, try holders.get()[index])
                if hasChanged, rule != nil, applied[index] == rule { repaired.append(index) }
                applied[index] = rule
                stale.remove(index)
            } catch {
                applied[index] = nil
                stale.remove(index)
                // The filters of an interface end with it.
                guard interfaceName(index) != nil else { continue }
                failures[index] = "\(error)"
                stale.insert(index)
            }
        }
        return repaired
    }

    /// Frames that the filters of these interfaces dropped.
    package func drops(at indexes: [Int32]) -> UInt64 {
        guard !indexes.isEmpty, let holders = try? control.holders() else { return 0 }
        return indexes.reduce(0) { $0 + UInt64(holders[$1]?.drops ?? 0) }
    }

    /// Returns whether anything had to be changed.
    private func write(_ wanted: [TrafficFilter], to index: Int32, _ known: TrafficControl.Holder?) throws -> Bool {
        if wanted.isEmpty, known == nil { return false }
        let holder = try known ?? control.addHolder(to: index)
        let found = try control.filters(of: index, holder)
        if wanted.isEmpty, !found.own.isEmpty, !found.hasOthers, holder.hasEgress {
            // An empty holder would keep other programs from adding theirs.
            try control.removeHolder(from: index)
            return true
        }
        let steps = InterfaceFilters.steps(
            from: found.own, to: wanted.filter { holder.hasEgress || $0.hook == .ingress })
        for filter in steps.add { try control.add(filter, to: index) }
        for filter in steps.remove { try control.remove(filter, from: index) }
        return !steps.add.isEmpty || !steps.remove.isEmpty
    }
}

/// The current name of an interface; `nil` if it is gone.
package func interfaceName(_ index: Int32) -> String? {
    var room = [CChar](repeating: 0, count: Int(IF_NAMESIZE))
    guard if_indextoname(UInt32(bitPattern: index), &room) != nil else { return nil }
    return String(decoding: room.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }, as: UTF8.self)
}
