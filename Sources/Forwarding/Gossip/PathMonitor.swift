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
package struct PathMonitor<Path: Hashable & Comparable & Sendable>: Sendable {
    /// Action for the caller.
    package enum Effect: Sendable, Equatable {
        /// Send a packet on a path.
        case send(Path, BFDPacket)
        /// The path's state has changed.
        case changed(Path, PathState)
    }

    /// Report on a path.
    package struct Status: Sendable {
        package var path: Path
        package var state: PathState
        /// Time of the last change, on the caller's clock.
        package var since: UInt64
        /// Reason for the last change to down.
        package var diagnostic: BFDDiagnostic
        /// Number of changes to down.
        package var failures: UInt64
        /// Time without a packet after which the path is down, nanoseconds; 0 before the first packet.
        package var detectionTime: UInt64
        package var sent: UInt64
        package var received: UInt64
    }

    private struct Watched: Sendable {
        var session: BFDSession
        var state = PathState.unknown
        var since: UInt64
        var failures: UInt64 = 0
        /// Time at which an unknown path becomes down.
        var unknownUntil: UInt64
    }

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
    /// Time of the next call to ``tick(now:)``. It may be early.
    package private(set) var nextDue = UInt64.max
    /// ``nextDue`` as the last tick left it: the caller sleeps until then at most.
    private var expectedAt = UInt64.max
    private var hasStopped = false

    /// - Parameter seed: unpredictable seed of the sessions' discriminators and jitter.
    package init(options: BFDOptions = BFDOptions(), seed: UInt64) {
        self.options = options
        random = SplitMix64(seed: seed)
        jitterSeed = random.next()
    }

    /// Sets the paths to monitor. Those that remain keep their state.
    package mutating func setPaths(_ paths: Set<Path>, now: UInt64) {
        for path in watched.keys where !paths.contains(path) { watched[path] = nil }
        (sortedPaths, nextDue) = (paths.sorted(), 0)
        for path in sortedPaths where watched[path] == nil {
            var discriminator = UInt32(truncatingIfNeeded: random.next())
            while discriminator == 0 || watched.values.contains(where: { $0.session.discriminator == discriminator }) {
                discriminator = UInt32(truncatingIfNeeded: random.next())
            }
            let session = BFDSession(discriminator: discriminator, options: options, seed: jitterSeed, now: now)
            watched[path] = Watched(session: session, since: now, unknownUntil: now &+ PathMonitor.patience)
        }
    }

    /// Handles a packet that arrived on a path.
    package mutating func receive(_ packet: BFDPacket, on path: Path, now: UInt64) -> [Effect] {
        guard watched[path]?.session.receive(packet, now: now) == true else { return [] }
        if packet.state == .adminDown { watched[path]?.unknownUntil = now &+ PathMonitor.patienceWithStopped }
        return settle(path, now, isStopping: packet.state == .adminDown)
    }

    /// Does the work that is due.
    package mutating func tick(now: UInt64) -> [Effect] {
        var effects: [Effect] = []
        let isDue = now >= nextDue
        // A host that was paused, or had no processor, must not blame the others for the silence.
        let stoodStill = now > expectedAt && now - expectedAt > options.interval / 2
        nextDue = .max
        defer { expectedAt = max(now, nextDue) }
        for path in sortedPaths {
            if stoodStill { watched[path]?.session.excuseSilence(now: now) }
            if let packet = watched[path]?.session.tick(now: now, joins: isDue) { effects.append(.send(path, packet)) }
            effects += settle(path, now)
        }
        return effects
    }

    private mutating func settle(_ path: Path, _ now: UInt64, isStopping: Bool = false) -> [Effect] {
        guard var entry = watched[path] else { return [] }
        defer {
            nextDue = min(
                nextDue, entry.session.nextDue, entry.state == .unknown && !hasStopped ? entry.unknownUntil : .max)
        }
        // Once this host stops, its sessions say nothing about the paths.
        if hasStopped { return [] }
        let state: PathState
        switch (entry.session.state, entry.state) {
        case (.up, _): state = .up
        case (_, .up): state = isStopping ? .unknown : .down
        case (_, .unknown): state = now >= entry.unknownUntil ? .down : .unknown
        case (_, .down): state = .down
        }
        guard state != entry.state else { return [] }
        if state == .down { entry.failures &+= 1 }
        (entry.state, entry.since) = (state, now)
        watched[path] = entry
        return [.changed(path, state)]
    }

    /// Announces that this host stops, so that the others don't take the paths for dead. ``tick(now:)`` sends the
    /// announcements, several on each path because packets may be lost.
    ///
    /// - Returns: the time until which to call ``tick(now:)``, by the longest detection time of the others (RFC 5880 section
    ///   6.8.16).
    package mutating func stop(now: UInt64) -> UInt64 {
        let times = watched.values.compactMap(\.session.remoteDetectionTime)
        (hasStopped, nextDue) = (true, 0)
        for path in watched.keys { watched[path]?.session.holdDown() }
        return now &+ min(times.max() ?? 0, Self.longestFarewell)
    }

    /// Reports on all paths, sorted by path.
    package var statuses: [Status] {
        watched.sorted { $0.key < $1.key }.map { path, entry in
            Status(
                path: path, state: entry.state, since: entry.since, diagnostic: entry.session.diagnostic,
                failures: entry.failures, detectionTime: entry.session.detectionTime, sent: entry.session.sent,
                received: entry.session.received)
        }
    }
}
