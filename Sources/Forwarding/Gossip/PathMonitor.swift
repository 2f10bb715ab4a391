// SPDX-License-Identifier: Apache-2.0
import Wire

/// Whether packets on a path arrive.
package enum PathState: String, Sendable {
    /// Not known yet, or the other end has announced that it stops. It may still forward packets then.
    case unknown
    /// Both ends receive each other's packets.
    case up
    case down
}

/// Monitor of the paths from this host to the others, with a ``BFDSession`` for each. It has no clock and no I/O: inputs are
/// passed in, effects are returned.
///
/// A path that is down is only suspected, because the other host may just be busy. The failure is confirmed after
/// ``confirmationTime``. All timers use a ``RunningClock``.
package struct PathMonitor<Path: Hashable & Comparable & Sendable>: Sendable {
    /// Action for the caller.
    package enum Effect: Sendable, Equatable {
        /// Send a packet on a path.
        case send(Path, BFDPacket)
        /// The path's state has changed.
        case changed(Path, PathState)
        /// The path's failure is confirmed.
        case confirmed(Path)
    }

    /// Report on a path.
    package struct Status: Sendable {
        package var path: Path
        package var state: PathState
        /// Time of the last change, on the caller's clock.
        package var since: UInt64
        /// Time for which this end has run since the path was last up, or was added; 0 while it is up. Nanoseconds.
        package var outage: UInt64
        package var isFailureConfirmed: Bool
        /// Reason for the last change to down.
        package var diagnostic: BFDDiagnostic
        /// Number of changes to down.
        package var failures: UInt64
        /// Time without a packet after which the path is down, nanoseconds; 0 before the first packet.
        package var detectionTime: UInt64
        package var sent: UInt64
        package var received: UInt64
    }

    /// Times are running times, except for `since`.
    private struct Watched: Sendable {
        var session: BFDSession
        var backoff: DetectionBackoff
        var state = PathState.unknown
        var since: UInt64
        var failures: UInt64 = 0
        /// Time at which an unknown path becomes down.
        var unknownUntil: UInt64
        /// `nil` while the path is up.
        var outageStart: UInt64?
        var isFailureConfirmed = false
        /// Set while the path stays up although its session isn't, because this end has stalled.
        var excusedUntil: UInt64?
        /// The other end's discriminator when the path last came up. A restarted node has another one.
        var remoteDiscriminator: UInt32?

        var nextDue: UInt64 {
            switch state {
            case .up: excusedUntil ?? .max
            case .unknown: unknownUntil
            case .down: isFailureConfirmed ? .max : outageStart.map { $0 + confirmationTime } ?? .max
            }
        }
    }

    /// Time without a working session after which the failure of a path that is down is confirmed, nanoseconds.
    package static var confirmationTime: UInt64 { 10_000_000_000 }
    /// Time for which a new path stays unknown without packets, nanoseconds.
    package static var patience: UInt64 { 3_000_000_000 }
    /// Time for which a path stays unknown after the other end has announced that it stops, as for an upgrade. Nanoseconds.
    package static var patienceWithStopped: UInt64 { 30_000_000_000 }

    /// Maximum time for which ``stop(now:)`` announces the end, nanoseconds.
    package static var longestFarewell: UInt64 { 1_000_000_000 }

    private let options: BFDOptions
    private var watched: [Path: Watched] = [:]
    private var sortedPaths: [Path] = []
    private var random: SplitMix64
    private let jitterSeed: UInt64
    private var clock: RunningClock
    /// The running time of the next tick.
    private var due = UInt64.max
    /// The time that the clock has left out since the last tick.
    private var delay: UInt64 = 0
    /// Until this running time, a session may go down because the other end has missed this one's packets during a stall.
    private var stallEffectsUntil: UInt64 = 0
    /// The time that such a session gets to come up again.
    private var handshakeTime: UInt64 = 0
    private var hasStopped = false

    /// - Parameter seed: unpredictable seed of the sessions' discriminators and jitter.
    package init(options: BFDOptions = BFDOptions(), seed: UInt64) {
        self.options = options
        clock = RunningClock(tolerance: options.interval / 4)
        random = SplitMix64(seed: seed)
        jitterSeed = random.next()
    }

    /// Time of the next call to ``tick(now:)``. It may be early.
    package var nextDue: UInt64 { clock.realTime(of: due) }

    /// Sets the paths to monitor. Those that remain keep their state.
    package mutating func setPaths(_ paths: Set<Path>, now realTime: UInt64) {
        let now = advance(to: realTime)
        for path in watched.keys where !paths.contains(path) { watched[path] = nil }
        sortedPaths = paths.sorted()
        due = 0
        for path in sortedPaths where watched[path] == nil {
            var discriminator = UInt32(truncatingIfNeeded: random.next())
            while discriminator == 0 || watched.values.contains(where: { $0.session.discriminator == discriminator }) {
                discriminator = UInt32(truncatingIfNeeded: random.next())
            }
            watched[path] = Watched(
                session: BFDSession(discriminator: discriminator, options: options, seed: jitterSeed, now: now),
                backoff: DetectionBackoff(options), since: realTime, unknownUntil: now &+ PathMonitor.patience,
                outageStart: now)
        }
    }

    /// Handles a packet that arrived on a path.
    package mutating func receive(_ packet: BFDPacket, on path: Path, now realTime: UInt64) -> [Effect] {
        let now = advance(to: realTime)
        guard watched[path]?.session.receive(packet, now: now) == true else { return [] }
        if packet.state == .adminDown { watched[path]?.unknownUntil = now &+ PathMonitor.patienceWithStopped }
        return settle(path, isStopping: packet.state == .adminDown)
    }

    /// Does the work that is due.
    package mutating func tick(now realTime: UInt64) -> [Effect] {
        let now = advance(to: realTime)
        var effects: [Effect] = []
        let isDue = now >= due
        due = .max
        for path in sortedPaths {
            guard var entry = watched[path] else { continue }
            if entry.state == .up { entry.backoff.noteDelay(delay, now: now) }
            entry.session.multiplier = entry.backoff.multiplier(now: now)
            if let packet = entry.session.tick(now: now, joins: isDue) { effects.append(.send(path, packet)) }
            watched[path] = entry
            effects += settle(path)
        }
        delay = 0
        clock.sleep(until: due)
        return effects
    }

    /// Returns the running time.
    private mutating func advance(to realTime: UInt64) -> UInt64 {
        delay += clock.advance(to: realTime)
        if delay >= options.interval {
            // A long stall leaves a backlog of packets, which may delay the handshake or crowd out its first attempt.
            let wanted = max(options.detectionTime, min(4 * delay, 2 * options.slowInterval))
            handshakeTime = clock.now < stallEffectsUntil ? max(handshakeTime, wanted) : wanted
            stallEffectsUntil = clock.now + DetectionBackoff.maxFactor * options.detectionTime
        }
        return clock.now
    }

    /// Updates a path's state from its session.
    private mutating func settle(_ path: Path, isStopping: Bool = false) -> [Effect] {
        guard var entry = watched[path] else { return [] }
        // Once this host stops, its sessions say nothing about the paths.
        if hasStopped {
            due = min(due, entry.session.nextDue)
            return []
        }
        var effects: [Effect] = []
        let state = nextState(of: &entry, isStopping: isStopping)
        if state != entry.state {
            change(&entry, to: state)
            effects.append(.changed(path, state))
        }
        if state == .down, clock.now >= entry.nextDue {
            entry.isFailureConfirmed = true
            effects.append(.confirmed(path))
        }
        watched[path] = entry
        due = min(due, entry.session.nextDue, entry.nextDue)
        return effects
    }

    private func nextState(of entry: inout Watched, isStopping: Bool) -> PathState {
        let now = clock.now
        let excusedUntil = entry.excusedUntil.take()
        switch (entry.session.state, entry.state) {
        case (.up, _): return .up
        case (_, .unknown): return now >= entry.unknownUntil ? .down : .unknown
        case (_, .down): return .down
        case (_, .up):
            if isStopping { return .unknown }
            // The other end has given this one up during its stall, and needs a new handshake.
            let end = excusedUntil ?? (now < stallEffectsUntil ? now + handshakeTime : now)
            guard now < end else { return .down }
            entry.excusedUntil = end
            return .up
        }
    }

    private func change(_ entry: inout Watched, to state: PathState) {
        let now = clock.now
        if state == .up {
            if let start = entry.outageStart, entry.remoteDiscriminator == entry.session.remote?.own {
                entry.backoff.noteOutage(lasting: now - start, now: now)
            }
            entry.remoteDiscriminator = entry.session.remote?.own
            entry.isFailureConfirmed = false
        }
        if state == .down { entry.failures &+= 1 }
        entry.outageStart = state == .up ? nil : entry.outageStart ?? now
        entry.state = state
        entry.since = clock.realTime(of: now)
    }

    /// Announces that this host stops, so that the others don't take the paths for dead. ``tick(now:)`` sends the
    /// announcements, several on each path because packets may be lost.
    ///
    /// - Returns: the time until which to call ``tick(now:)``, by the longest detection time of the others (RFC 5880 section
    ///   6.8.16).
    package mutating func stop(now: UInt64) -> UInt64 {
        let times = watched.values.compactMap(\.session.remoteDetectionTime)
        (hasStopped, due) = (true, 0)
        for path in watched.keys { watched[path]?.session.holdDown() }
        return now &+ min(times.max() ?? 0, Self.longestFarewell)
    }

    /// Reports on all paths, sorted by path.
    package var statuses: [Status] {
        watched.sorted { $0.key < $1.key }.map { path, entry in
            Status(
                path: path, state: entry.state, since: entry.since,
                outage: clock.now - (entry.outageStart ?? clock.now),
                isFailureConfirmed: entry.isFailureConfirmed, diagnostic: entry.session.diagnostic,
                failures: entry.failures, detectionTime: entry.session.detectionTime, sent: entry.session.sent,
                received: entry.session.received)
        }
    }
}
