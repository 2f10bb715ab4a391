// SPDX-License-Identifier: Apache-2.0
import Wire

/// Schedule of unsolicited router advertisements (RFC 4861 section 6.2.4). They are repeated before machines forget them, and
/// follow changes soon. Withdrawals are sent several times (section 6.2.5). A value: callers pass in the time.
package struct AdvertisementSchedule: Sendable {
    typealias Speaker = AdvertisementProgram.Speaker

    private struct Bridge {
        var speakers: [Speaker] = []
        /// Advertisements that withdraw earlier ones, and how often they are still to be sent.
        var withdrawn: [Speaker] = []
        var left = 0
        var next: UInt64 = 0
        var last: UInt64?
    }
    private var bridges: [Tag: Bridge] = [:]
    /// Time of the next advertisement, nanoseconds.
    package private(set) var next = UInt64.max

    /// Maximum time between advertisements.
    package static let interval = UInt64(AdvertisementProgram.interval) * 1_000_000_000
    /// Minimum time between advertisements (`MIN_DELAY_BETWEEN_RAS`).
    static let pause: UInt64 = 3_000_000_000
    /// Delay after a change, so that many changes in a row are announced once.
    package static let delay: UInt64 = 500_000_000
    /// Number of times that a withdrawal is sent (`MAX_FINAL_RTR_ADVERTISEMENTS`).
    static let finals = 3

    /// A schedule of a host that has sent no advertisements.
    package init() {}

    /// Updates the schedule after a change of the fabric.
    ///
    /// - Parameter now: nanoseconds of a monotonic clock.
    package mutating func note(_ fabric: Fabric, now: UInt64) {
        if bridges.isEmpty && fabric.tables.responders.isEmpty { return }
        var told: Set<Tag> = []
        for (index, services) in fabric.tables.responders where fabric.bridges[Int(index)].isEnabled {
            guard let program = services.advertisements else { continue }
            let tag = fabric.bridges[Int(index)].stationsTag
            told.insert(tag)
            change(tag, to: fabric.speakers(program), now: now)
        }
        for tag in bridges.keys where !told.contains(tag) { change(tag, to: [], now: now) }
        next = bridges.values.map(\.next).min() ?? .max
    }

    private mutating func change(_ tag: Tag, to speakers: [Speaker], now: UInt64) {
        var bridge = bridges[tag] ?? Bridge()
        if bridge.speakers == speakers { return }
        let options = speakers.map(\.options)
        var gone: [Speaker] = []
        for (old, wasTold) in bridge.withdrawn.map({ ($0, true) }) + bridge.speakers.map({ ($0, false) }) {
            let lost = old.options.without(options)
            let same = speakers.first { $0.mac == old.mac }
            // Nothing to withdraw: all options are still advertised, and the router is still there or was no default router.
            if lost.isEmpty && (same != nil || !wasTold && old.head & 0xffff == 0) { continue }
            // A router that stays for other networks keeps its flags and lifetime.
            let word = (same ?? old.withoutDefaultRoute).withdrawing(lost)
            gone.removeAll { $0.mac == word.mac && $0.options == word.options }
            gone.append(word)
        }
        bridge.speakers = speakers
        bridge.withdrawn = gone
        bridge.left = gone.isEmpty ? 0 : AdvertisementSchedule.finals
        let soon = max(now &+ AdvertisementSchedule.delay, bridge.last.map { $0 &+ AdvertisementSchedule.pause } ?? 0)
        bridge.next = bridge.last == nil ? soon : min(bridge.next, soon)
        bridges[tag] = speakers.isEmpty && gone.isEmpty ? nil : bridge
    }

    /// Returns the advertisements that are due, with the ports of this host to send them to.
    package mutating func due(_ fabric: Fabric, now: UInt64) -> [(port: PortIndex, frames: [[UInt8]])] {
        if now < next { return [] }
        var frames: [Tag: [[UInt8]]] = [:]
        for (tag, entry) in bridges where entry.next <= now {
            var bridge = entry
            frames[tag] = (bridge.withdrawn + bridge.speakers).map {
                $0.frame(to: .multicast(for: .allNodes), .allNodes)
            }
            bridge.last = now
            if bridge.left > 0 { bridge.left -= 1 }
            if bridge.left == 0 { bridge.withdrawn = [] }
            // Spread the times, so that hosts which started together don't send together.
            let longest = AdvertisementSchedule.interval
            bridge.next =
                bridge.left > 0
                ? now &+ AdvertisementSchedule.pause
                : now &+ longest / 2 &+ mix(now ^ tag.bits | 1, 0xad5e_0000_0000_0027) % (longest / 2)
            bridges[tag] = bridge.speakers.isEmpty && bridge.withdrawn.isEmpty ? nil : bridge
        }
        next = bridges.values.map(\.next).min() ?? .max
        return fabric.localPorts.compactMap { index in
            let port = fabric.ports[Int(index.value)]
            guard !port.isRouter, port.isEnabled, port.vlan == 0,
                let list = frames[fabric.bridges[Int(port.device)].stationsTag]
            else { return nil }
            return (index, list)
        }
    }
}
