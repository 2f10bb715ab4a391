// SPDX-License-Identifier: Apache-2.0
import Controllers
import Endpoints
import Log
import Store
import Topology
import Wire

/// Takes zones through their `EncryptionStep`s. The leader commits the next step when every host of the zone has the current
/// step in force, and the tunnels of the next step work.
struct EncryptionRolloutController: NodeService, Reconciler {
    let replica: Replica
    /// The hosts that aren't ready for a zone's next step, each with the reason.
    let obstacles: @Sendable (TunnelZone) async -> [String: String]
    var blockedSince: ContinuousClock.Instant?
    /// When all hosts became ready for a zone's next step.
    var ready: [String: (zone: TunnelZone, since: ContinuousClock.Instant)] = [:]

    /// Time for packets in flight before their tunnel is closed.
    private static let drainTime = Duration.milliseconds(500)
    private static let alarmDelay = Duration.seconds(5)

    var controllers: [Controller] {
        [
            Controller(
                "encryption-rollout", on: [.tunnelsChanged], scope: .leader(clearing: .encryption), reconciler: self)
        ]
    }

    mutating func reconcile(_ pass: inout Pass) async throws {
        let zones = replica.switchingZones
        ready = ready.filter { zones.contains($0.value.zone) }
        var alarms: [Alarm] = []
        for zone in zones {
            let waiting = await obstacles(zone)
            if waiting.isEmpty { await advance(zone, now: pass.now) } else { ready[zone.name] = nil }
            alarms += waiting.map { Self.alarm(zone, host: $0.key, reason: $0.value) }
        }
        blockedSince = alarms.isEmpty ? nil : blockedSince ?? pass.started
        let isStuck = blockedSince.map { $0 + Self.alarmDelay < pass.now } ?? false
        replica.alarms.set(.encryption, isStuck ? alarms : [])
        if !zones.isEmpty { pass.period = isStuck ? .seconds(1) : .milliseconds(100) }
    }

    private mutating func advance(_ zone: TunnelZone, now: ContinuousClock.Instant) async {
        guard let next = zone.afterNextStep else { return }
        let since = ready[zone.name]?.since ?? now
        ready[zone.name] = (zone, since)
        if next.afterNextStep == nil, now < since + Self.drainTime { return }
        let outcome = await replica.write { draft in
            guard !Task.isCancelled, draft.topology.zones[zone.name] == zone else { return false }
            draft.put(TopologyObject(next))
            return true
        }
        // After any other outcome, the next pass finds out whether the step is still needed.
        guard case .done(true, _) = outcome else { return }
        Log.tunnels.info(
            "encryption rollout advanced", metadata: ["zone": "\(zone.name)", "step": "\(next.step.rawValue)"])
    }

    private static func alarm(_ zone: TunnelZone, host: String, reason: String) -> Alarm {
        let subject = "switching encryption \(zone.encrypts ? "on" : "off") in the zone \(zone.name)"
        let risk =
            zone.step == .on
            ? "" : ", and hosts \(zone.carrier == .esp ? "accept" : "send") unencrypted packets meanwhile"
        return Alarm(.encryption, about: "\(zone.name) \(host)", "\(subject) waits for \(host)\(risk)", remedy: reason)
    }
}

extension Replica {
    var switchingZones: [TunnelZone] {
        withState { $0.topology.zones.values.filter { $0.afterNextStep != nil } }.sorted { $0.name < $1.name }
    }
}
