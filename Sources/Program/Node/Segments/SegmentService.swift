// SPDX-License-Identifier: Apache-2.0
import Agent
import Controllers
import HashTreeCollections
import Log
import Store
import Synchronization
import Topology

/// Announces the virtual network's stations to an outside network when a port of this host starts to carry the traffic of its segment.
/// One port of a segment carries at a time. Switches outside must learn the stations at the new port. It also steps the
/// ``SegmentClaims``, which decide whether a port may speak for routers.
final class SegmentService: NodeService {
    private let agent: Agent
    private let alarms: AlarmBoard
    private let onStandby: @Sendable (PortPath) -> Void
    private let claims: Mutex<SegmentClaims>
    private struct Carrying {
        /// Ports of the segment that work, as known to this host.
        var working: Set<PortPath>
        var since: ContinuousClock.Instant
        /// Number of announcements made or skipped.
        var announced = 0
    }
    /// Ports here that carry for their segments.
    private let carrying = Mutex<[PortPath: Carrying]>([:])
    /// Ports whose stations are being announced. Announcements that are due meanwhile are skipped.
    private let announcing = Mutex<Set<PortPath>>([])

    private let lostRivals = Mutex<Set<PortPath>>([])

    /// Check intervals with and without segments. The first is short, because switches send to the old port until they are notified.
    private static let (interval, idleInterval) = (Duration.milliseconds(50), Duration.seconds(1))
    /// Times of the announcements, counted from when the port started to carry. The switch may miss the first ones.
    private static let announcements: [Duration] = [
        .zero, .milliseconds(100), .milliseconds(300), .seconds(1), .seconds(3), .seconds(10), .seconds(30),
    ]

    init(agent: Agent, alarms: AlarmBoard, onStandby: @escaping @Sendable (PortPath) -> Void, claims: SegmentClaims) {
        (self.agent, self.alarms, self.onStandby) = (agent, alarms, onStandby)
        self.claims = Mutex(claims)
    }

    /// Ports of other hosts that show no sign of life, by tunnel or in their segment.
    var lost: Set<PortPath> { lostRivals.withLock { $0 } }

    var controllers: [Controller] { [Controller("segments", every: Self.idleInterval, reconcile)] }

    private func reconcile(_ pass: inout Pass) {
        if agent.topology.ports.shared.isEmpty {
            carrying.withLock { $0.removeAll() }
            return alarms.set(.segment, [])
        }
        pass.period = Self.interval
        look(claims.withLock { $0.step() })
    }

    private func look(_ decisions: [PortPath: SegmentContest.Decision]) {
        lostRivals.withLock { $0 = Set(decisions.values.flatMap(\.lost)) }
        let now = agent.carryingPorts()
        let (came, went, due) = carrying.withLock { carrying in
            let came = now.keys.filter { carrying[$0] == nil }
            let went = carrying.keys.filter { now[$0] == nil }
            for (path, working) in now {
                // A port that works again may have carried and announced the stations meanwhile, if its host was cut off: start over.
                if let old = carrying[path], working.isSubset(of: old.working), decisions[path]?.announcesAgain != true
                {
                    carrying[path]?.working = working
                } else {
                    carrying[path] = Carrying(working: working, since: .now)
                }
            }
            for path in went { carrying[path] = nil }
            var due: [PortPath] = []
            for (path, one) in carrying
            where one.announced < Self.announcements.count && .now - one.since >= Self.announcements[one.announced] {
                guard decisions[path]?.mayAnnounce == true else { continue }
                carrying[path]?.announced += 1
                if announcing.withLock({ $0.insert(path).inserted }) { due.append(path) }
            }
            return (came, went, due)
        }
        for path in came.sorted() { Log.gateway.info("\(path) is active for its segment", metadata: path.logFields()) }
        for path in went.sorted() {
            Log.gateway.info("\(path) is no longer active for its segment", metadata: path.logFields())
            onStandby(path)
        }
        for path in due {
            Task { [self, agent] in
                await agent.announceStations(at: path)
                announcing.withLock { _ = $0.remove(path) }
            }
        }
    }
}
