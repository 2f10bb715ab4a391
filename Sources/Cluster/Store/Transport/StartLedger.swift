// SPDX-License-Identifier: Apache-2.0
import Topology

/// The starts of another node, and the decision which of them to admit. Each start has a number, which the node's disk
/// counts, and a random run.
///
/// A copy of a node has its certificate and counts its own starts, so numbers can't tell it from the original. The address
/// can: the original is the run that connects from the node's address, or answers there. Only such a run is *confirmed*, and
/// only confirmed numbers bind later starts.
struct StartLedger {
    /// One start of the node, as its hello describes it.
    struct Start: Equatable {
        var epoch: UInt64
        var run: UInt64
        /// Whether the node's disk has the number.
        var isStored = true
        /// See ``PeerFrame/Hello/isFresh``.
        var isFresh = false
        /// The address that it connects from.
        var source: String
        var program = ""
    }

    /// What else the listener knows of the node.
    struct Evidence {
        /// The host of the node's address; `nil` if that isn't known yet.
        var host: String?
        /// See ``PeerLink/resident``.
        var resident: UInt64?
        /// The latest start according to the cluster's state.
        var agreed: UInt64 = 0
        /// Whether the run that was admitted last is connected and answers.
        var isLastAlive = false
    }

    enum Verdict: Equatable {
        case admit
        /// Another run has the better claim.
        case copy
        case outdated(OutdatedStart)
    }

    private(set) var admitted: Start?
    private(set) var confirmed: Start?
    /// The highest confirmed number that the node's disk had.
    private var stored: UInt64 = 0

    func judge(_ start: Start, _ evidence: Evidence) -> Verdict {
        if let admitted, admitted.run != start.run, evidence.isLastAlive {
            let isMoreAtHome = Self.isSame(start.source, evidence.host) && !Self.isSame(admitted.source, evidence.host)
            guard evidence.resident == start.run || isMoreAtHome else {
                return .copy
            }
        } else if evidence.resident != nil, !isAtHome(start, evidence) {
            return .copy
        }
        let isRepeated = confirmed.map { $0.run != start.run && start.epoch <= $0.epoch } ?? false
        let isOfEarlierRun = start.epoch == evidence.agreed && start.isFresh && admitted?.run != start.run
        let isBehind = start.epoch < evidence.agreed || isOfEarlierRun
        guard isRepeated || isBehind else { return .admit }
        // A node also repeats a number that its full disk didn't take. It has forgotten nothing else then.
        return .outdated(
            OutdatedStart(
                latest: max(confirmed?.epoch ?? 0, evidence.agreed),
                isRestored: start.epoch <= stored || isBehind))
    }

    mutating func admit(_ start: Start) { admitted = start }

    /// Confirms the admitted run, if the evidence allows. Returns whether it is confirmed.
    mutating func confirm(_ evidence: Evidence) -> Bool {
        guard let start = admitted, isAtHome(start, evidence) else { return false }
        confirmed = start
        if start.isStored { stored = max(stored, start.epoch) }
        return true
    }

    private func isAtHome(_ start: Start, _ evidence: Evidence) -> Bool {
        evidence.host == nil || evidence.resident == start.run || Self.isSame(start.source, evidence.host)
            || start.source == confirmed?.source
    }

    /// A socket for both families reports IPv4 addresses as mapped ones (RFC 4291 section 2.5.5.2).
    private static func isSame(_ source: String, _ host: String?) -> Bool {
        host.map { source == $0 || source == "::ffff:" + $0 } ?? false
    }
}

/// The refusal of a start whose number was used before. Flow state and gossip depend on growing numbers, so the node has to
/// start again with a higher one.
package struct OutdatedStart: Sendable, Equatable {
    /// The highest number that the refusing node knows.
    package var latest: UInt64
    /// Whether the node's disk had a higher number once, so that it may have lost votes and entries too.
    package var isRestored: Bool

    /// The refusal as nodes send it.
    package var refusal: String { PeerRefusal.outdatedStart(latest: latest, isRestored: isRestored).prefix }

    /// Parses a refusal; `nil` if it has another reason.
    package init?(refusal: String) { self.init(PeerRefusal(message: refusal)) }

    init?(_ refusal: PeerRefusal) {
        guard case .outdatedStart(let latest, let isRestored) = refusal else { return nil }
        self.init(latest: latest, isRestored: isRestored)
    }

    init(latest: UInt64, isRestored: Bool) {
        self.latest = latest
        self.isRestored = isRestored
    }
}
