// SPDX-License-Identifier: Apache-2.0

/// Chooses the probes of each round, and keeps their results. A round is one second.
package struct ProbeSchedule<Probe: Hashable & Sendable, Failure: Equatable & Sendable>: Sendable {
    private var probes: [Probe] = []
    private var cursor = 0
    private var rounds = 0
    /// The number of probes that are still due in this round or, after a change, in the next ones.
    private var pending = 0
    private var retries: [Probe] = []
    /// One probe for each distinct failure, with the round in which it first failed.
    private var failed: [(probe: Probe, failure: Failure, since: Int)] = []

    /// Without changes, so many probes run in every so many rounds.
    private static var idle: (probes: Int, rounds: Int) { (8, 4) }
    private static var maxFailures: Int { 8 }

    package init() {}

    /// Without those of the latest round only: a firewall that is just starting drops packets for a moment.
    package var failures: [Failure] { failed.filter { $0.since < rounds }.map(\.failure) }

    package mutating func beginRound(_ probes: [Probe], hasChanged: Bool) {
        rounds += 1
        if rounds % Self.idle.rounds == 0 { pending = max(pending, min(probes.count, Self.idle.probes)) }
        if hasChanged || probes != self.probes { pending = probes.count }
        self.probes = probes
        failed.removeAll { !probes.contains($0.probe) }
        retries = failed.map(\.probe)
    }

    /// - Parameter hasTime: whether the round may go on. Failed probes are always repeated.
    package mutating func next(hasTime: Bool) -> Probe? {
        if let probe = retries.popLast() { return probe }
        guard hasTime, pending > 0 else { return nil }
        (pending, cursor) = (pending - 1, (cursor + 1) % probes.count)
        return probes[cursor]
    }

    /// - Parameter isSame: whether two failures have one cause.
    package mutating func record(
        _ failure: Failure?, of probe: Probe, isSame: (Failure, Failure) -> Bool = { $0 == $1 }
    ) {
        if let index = failed.firstIndex(where: { $0.probe == probe }) {
            if let failure, isSame(failure, failed[index].failure) { return failed[index].failure = failure }
            // Other probes may still fail in that way.
            failed.remove(at: index)
            pending = probes.count
        }
        guard let failure, failed.count < Self.maxFailures, !failed.contains(where: { isSame($0.failure, failure) })
        else { return }
        failed.append((probe, failure, rounds))
    }
}
