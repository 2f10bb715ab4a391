// SPDX-License-Identifier: Apache-2.0
import Diagnosis
import Linux
import Store
import Wire

/// One direction between two hosts: the means to send probes at one end, and to hear of them at the other. Either end
/// may be another host, whose failure to answer is thrown.
struct Direction: Sendable {
    var send: @Sendable (ProbeRound) async throws -> SendOutcome
    var hear: @Sendable (ProbeWatch) async throws -> Hearing
    var isIPv6: Bool

    /// Time for late probes after a round without progress.
    private static let pause = Duration.milliseconds(250)

    /// Finds the largest probe that passes, up to `full` bytes.
    func search(_ carrier: Carrier, upTo full: Int = 0) async -> Passage {
        let deadline = ContinuousClock.now + .seconds(DoctorLimits.searchSeconds)
        let watch = ProbeWatch(carrier: carrier, isIPv6: isIPv6)
        var search = SizeSearch(full: full)
        var passage = Passage()
        do {
            passage.interruption = try await hear(watch).failure
            while passage.interruption == nil, !search.isFinished {
                guard ContinuousClock.now < deadline else {
                    passage.interruption = "the hosts respond too slowly"
                    break
                }
                let outcome = try await send(ProbeRound(nonce: watch.nonce, carrier: carrier, sizes: search.sizes))
                var hearing = try await hear(watch)
                if hearing.largest <= search.passed {
                    try await Task.sleep(for: Self.pause)
                    hearing = try await hear(watch)
                }
                search.note(largest: hearing.largest)
                passage.bytes = search.passed
                passage.source = hearing.source
                passage.refusal = outcome.refusal
                passage.isLimitedHere = outcome.tooLarge == search.passed + 1
                passage.interruption = outcome.failure ?? hearing.failure
            }
        } catch { passage.interruption = briefly(error) }
        return passage
    }
}

extension Direction {
    /// From this host to another.
    init(to target: ProbeTarget, hear: @escaping @Sendable (ProbeWatch) async throws -> Hearing) {
        self.init(send: { ProbeSockets.send($0, to: target) }, hear: hear, isIPv6: target.remote.family == .ipv6)
    }
}

/// The reason of an error, without the remedy on its further lines.
package func briefly(_ error: any Error) -> String {
    if case StoreRefusal.unreachable(_, let failure) = error { return failure.description }
    return String("\(error)".prefix { $0 != "\n" })
}

/// Seconds by which another host's clock is ahead of this one's.
///
/// - Parameters:
///   - theirs: its clock during a request.
///   - asked: this host's clock when the request began. It has just ended.
func clockLead(_ theirs: Int64, asked: Int64) -> Double {
    // The other clock was read at some moment of the request, so only a difference beyond its ends is certain.
    Double(theirs) - Double(min(max(theirs, asked), max(asked, wallSeconds())))
}
