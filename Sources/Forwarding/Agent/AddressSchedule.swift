// SPDX-License-Identifier: Apache-2.0
import Simulation

/// When routers' addresses are announced. Times are monotonic nanoseconds.
struct AddressSchedule {
    /// Pauses between the three announcements of an address (RFC 4861 section 7.2.6). A switch may miss the first one.
    private static let pauses: [UInt64] = [1_000_000_000, 2_000_000_000]
    /// Announcements in one go, and the pause before the next ones, which lets other packets through.
    private static let atOnce = 8
    private static let pause: UInt64 = 10_000_000

    /// Time of each address's next announcement, and the number of its earlier ones.
    private var pending: [RouterAddress: (due: UInt64, sent: Int)] = [:]
    /// Time of the next call of ``take(now:)``.
    private(set) var next = UInt64.max

    /// Schedules addresses, from the beginning if they are pending. Returns the number of those that found no room.
    mutating func add(_ addresses: Set<RouterAddress>, now: UInt64) -> Int {
        var refused = 0
        for address in addresses {
            if pending.count < AgentLimits.announcedAddresses || pending[address] != nil {
                pending[address] = (now, 0)
            } else {
                refused += 1
            }
        }
        next = min(next, now)
        return refused
    }

    /// The addresses to announce now. Those that have waited longest come first.
    mutating func take(now: UInt64) -> [RouterAddress] {
        guard now >= next else { return [] }
        let first = pending.values.lazy.map(\.due).min() ?? .max
        let due = first > now ? [] : Array(pending.lazy.filter { $0.value.due == first }.prefix(Self.atOnce))
        for (address, entry) in due {
            let isLast = entry.sent == Self.pauses.count
            pending[address] = isLast ? nil : (now + Self.pauses[entry.sent], entry.sent + 1)
        }
        next = pending.values.lazy.map(\.due).min().map { max($0, now + Self.pause) } ?? .max
        return due.map(\.key)
    }
}
