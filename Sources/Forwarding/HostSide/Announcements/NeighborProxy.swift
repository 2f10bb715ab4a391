// SPDX-License-Identifier: Apache-2.0
import Wire

/// ARP (RFC 826, RFC 5227) and neighbor discovery (RFC 4861) on one NIC, for addresses that no interface has. Times are monotonic
/// nanoseconds.
package struct NeighborProxy: Sendable {
    private static let second: UInt64 = 1_000_000_000
    /// Announcements may be lost, so they are repeated with pauses that double up to this.
    private static let longestPause = 64 * second
    private static let answerLifetime = 4 * second
    /// Announcements, and probes, in one call of ``dueFrames(now:)``.
    private static let maxBurst = 256

    private let mac: MACAddress
    private var held: [IPAddress: (due: UInt64, pause: UInt64)] = [:]
    private var probed: [IPAddress: (due: UInt64, answeredUntil: UInt64)] = [:]
    /// Networks that it answers for without announcing them, and the addresses among them that others have.
    package var ranges: (networks: [Prefix], except: Set<IPAddress>) = ([], [])
    /// The time of the next call of ``dueFrames(now:)``.
    package private(set) var due = UInt64.max

    package init(mac: MACAddress) { self.mac = mac }

    /// - Parameter renewing: addresses for which neighbors may have learned another MAC.
    package mutating func set(held: [IPAddress], probed: [IPAddress], renewing: Set<IPAddress>) {
        self.held = Dictionary(
            uniqueKeysWithValues: held.map { ($0, (renewing.contains($0) ? nil : self.held[$0]) ?? (0, Self.second)) })
        self.probed = Dictionary(uniqueKeysWithValues: probed.map { ($0, self.probed[$0] ?? (0, 0)) })
        due = 0
    }

    /// The probed addresses that another station has.
    package func answered(now: UInt64) -> [IPAddress] { probed.filter { $0.value.answeredUntil > now }.map(\.key) }

    package mutating func dueFrames(now: UInt64) -> [[UInt8]] {
        guard now >= due else { return [] }
        var frames: [[UInt8]] = []
        for (address, timer) in held.filter({ $0.value.due <= now }).sorted(by: { $0.value.due < $1.value.due }).prefix(
            Self.maxBurst)
        {
            held[address] = (now + timer.pause, min(2 * timer.pause, Self.longestPause))
            frames.append(announcement(address))
        }
        for (address, _) in probed.filter({ $0.value.due <= now }).sorted(by: { $0.value.due < $1.value.due }).prefix(
            Self.maxBurst)
        {
            probed[address]?.due = now + Self.second
            frames.append(probe(address))
        }
        due = max(now + Self.second / 10, (held.values.map(\.due) + probed.values.map(\.due)).min() ?? .max)
        return frames
    }

    /// Returns the reply, if any.
    package mutating func receive(_ frame: RawSpan, now: UInt64) -> [UInt8]? {
        var layout = PacketLayout()
        let key = FlowKey(parsing: frame, layout: &layout)
        guard !key.hasVLAN, !key.etherSource.isGroup, key.etherSource != mac else { return nil }
        if key.etherType == EtherType.arp, let sender = key.ipSource.v4, let target = key.ipDestination.v4 {
            probed[key.ipSource]?.answeredUntil = now + Self.answerLifetime
            // A reply to the next holder's announcement would draw the traffic back.
            guard key.ipProtocol == 1, sender != target, answers(for: key.ipDestination) else { return nil }
            return Frame.arp(
                operation: 2, sender: (mac, target), target: (key.arpSource, sender), etherDestination: key.etherSource)
        }
        guard key.ipProtocol == IPProtocol.icmpv6, key.ipTTL == 255, let sender = key.ipSource.v6, !sender.isMulticast
        else { return nil }
        let target = IPAddress(key.ndTarget)
        if key.sourcePort == ICMPv6.neighborAdvertisement { probed[target]?.answeredUntil = now + Self.answerLifetime }
        guard key.sourcePort == ICMPv6.neighborSolicitation, answers(for: target) else { return nil }
        if sender.isUnspecified { return announcement(target) }
        return Frame.neighborAdvertisement(
            target: key.ndTarget, mac: mac, etherDestination: key.etherSource, destination: sender, solicited: true,
            isRouter: false)
    }

    private func answers(for address: IPAddress) -> Bool {
        held[address] != nil || ranges.networks.contains { $0.contains(address) } && !ranges.except.contains(address)
    }

    private func announcement(_ address: IPAddress) -> [UInt8] {
        if let own = address.v4 {
            return Frame.arp(operation: 1, sender: (mac, own), target: (.zero, own), etherDestination: .broadcast)
        }
        return Frame.neighborAdvertisement(
            target: IPv6Address(high: address.high, low: address.low), mac: mac,
            etherDestination: .multicast(for: IPv6Address.allNodes), destination: .allNodes, solicited: false,
            isRouter: false)
    }

    private func probe(_ address: IPAddress) -> [UInt8] {
        if let target = address.v4 {
            return Frame.arp(
                operation: 1, sender: (mac, IPv4Address(bits: 0)), target: (.zero, target), etherDestination: .broadcast
            )
        }
        return Frame.neighborSolicitation(
            from: mac, source: .unspecified, target: IPv6Address(high: address.high, low: address.low))
    }
}
