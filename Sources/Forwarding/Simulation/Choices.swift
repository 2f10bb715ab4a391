// SPDX-License-Identifier: Apache-2.0

/// Takes the place of hashes and turns, so that repeated simulations of one packet meet every pool member and equal route.
package final class Choices {
    private var picks: [(value: Int, count: Int)] = []
    private var used = 0
    /// Destination ports that ranges of ports were mapped to, one by one.
    package internal(set) var shiftedPorts: [UInt16] = []
    /// Whether the flow state says which names a sender has resolved. Otherwise each `domains` is tried both ways.
    package var knowsNames = false

    package init() {}

    package func pick(among count: Int) -> Int {
        if count <= 1 { return 0 }
        if used == picks.count { picks.append((0, count)) }
        used += 1
        return picks[used - 1].value
    }

    /// Prepares the next combination. Returns false after the last, and starts over.
    package func advance() -> Bool {
        used = 0
        shiftedPorts.removeAll()
        while let last = picks.popLast() {
            guard last.value + 1 < last.count else { continue }
            picks.append((last.value + 1, last.count))
            return true
        }
        return false
    }
}
