// SPDX-License-Identifier: Apache-2.0
import Datapath
import Wire

/// An entry that marks a zone as complete. Without it, the zone is new, was flushed, or its node died while restoring it.
struct Sentinel {
    var zone: UInt16
    /// The tunnel key of the zone's port.
    var port: UInt32

    /// No real connection has this tuple, because routers and security groups forward no packet from or to the unspecified
    /// address.
    private static let tuple = ConnectionTuple(
        source: IPAddress(IPv4Address(bits: 0)), destination: IPAddress(IPv4Address(bits: 0)), sourcePort: 1,
        destinationPort: 2, ipProtocol: IPProtocol.udp)

    static func matches(_ entry: DatapathConnection) -> Bool { entry.tuple == tuple }

    static func find(in zone: UInt16, _ tracker: any ConnectionTracker, now: UInt64) -> DatapathConnection? {
        tracker.find(tuple, in: zone, now: now)
    }

    static func remove(from zone: UInt16, _ tracker: any ConnectionTracker, now: UInt64) {
        find(in: zone, tracker, now: now).map(tracker.remove)
    }

    private func entry(now: UInt64) -> DatapathConnection {
        var label = TrackingLabel(isClient: false, peer: port)
        // Sentinels outlive the node in the kernel, so another value here would make an upgrade restore every zone.
        label.nextHopMAC = MACAddress(bits: 2)
        return DatapathConnection(zone: zone, Self.tuple, translated: Self.tuple, label, used: now)
    }

    func isIn(_ tracker: any ConnectionTracker, now: UInt64) -> Bool {
        Self.find(in: zone, tracker, now: now)?.label == entry(now: now).label
    }

    func add(to tracker: any ConnectionTracker, now: UInt64) {
        if tracker.add(entry(now: now), now: now) { return }
        Self.remove(from: zone, tracker, now: now)
        tracker.add(entry(now: now), now: now)
    }

    /// Restarts the sentinel's timeout, because even a parked entry expires after some weeks.
    func renew(in tracker: any ConnectionTracker, now: UInt64) { tracker.park(entry(now: now), now: now) }
}
