// SPDX-License-Identifier: Apache-2.0
import Fields
import Wire

/// Rate limits, guarantee and DSCP marking of a port.
package struct PortQuality: Sendable, Hashable {
    /// Limits traffic from the machine.
    package var egress: RateLimit?
    /// Limits traffic to the machine.
    package var ingress: RateLimit?
    /// Guaranteed rate to other hosts in kbit/s, including tunnel headers. Requires ``Host/rate``.
    package var guarantee: UInt32?
    /// DSCP of sent packets and their tunnel headers (RFC 2474), 0 to 63. `nil` keeps the machine's value and uses 0 in
    /// tunnels.
    package var dscp: UInt8?

    package init() {}

    package var isEmpty: Bool { self == PortQuality() }
}

/// A rate that is not exceeded for longer than a burst lasts.
package struct RateLimit: Sendable, Hashable {
    /// In kbit/s, including the Ethernet header.
    package var kilobits: UInt32
    /// In bytes. Default: 100 ms at the rate, and at least ``usualBurst``.
    package var burst: UInt32?

    /// 64 kbit/s to 400 Gbit/s.
    package static let rates: ClosedRange<UInt32> = 64...400_000_000
    /// Valid bursts in bytes. The largest packet before segmentation must fit.
    package static let bursts: ClosedRange<UInt32> = 131_072...1_073_741_824

    /// With a smaller burst TCP reaches half of a low rate: senders emit 64 KiB at once, and back off when the meter
    /// drops packets.
    package static let usualBurst: UInt32 = 1 << 20

    package init(kilobits: UInt32, burst: UInt32? = nil) {
        self.kilobits = kilobits
        self.burst = burst
    }

    /// ``burst`` or its default, in bytes.
    package var effectiveBurst: UInt32 {
        let usual = UInt64(kilobits) * 1000 / 8 / 10
        return burst ?? UInt32(min(max(usual, UInt64(RateLimit.usualBurst)), UInt64(RateLimit.bursts.upperBound)))
    }
}

extension PortQuality: Record {
    package static let blank = PortQuality()
    package static let spelling = Spelling.lists
    package static let fields: [Field] = [
        Field("egress", \.egress, .optional(.limit), "Rate limit for traffic that the workload sends"),
        burst("egress", \.egress),
        Field("ingress", \.ingress, .optional(.limit), "Rate limit for traffic that the workload receives"),
        burst("ingress", \.ingress),
        Field(
            "guarantee", \.guarantee, .optional(.rate), "Guaranteed minimum bandwidth from the workload to other hosts"),
        Field(
            "dscp", \.dscp, .optional(.number(0...63)),
            "DSCP value set on the workload's packets and their tunnel headers"
        ).usually(
            "unchanged; 0 in tunnel headers"),
    ]

    private static func burst(_ name: String, _ limit: WritableKeyPath<PortQuality, RateLimit?>) -> Field {
        let bytes = Form<UInt32>.text("128k to 1G") { text in
            number(text, 1024).flatMap { UInt32(exactly: $0) }.flatMap { RateLimit.bursts.contains($0) ? $0 : nil }
        } write: {
            text(UInt64($0), 1024)
        }
        return Field(
            name + "Burst", Form<UInt32?>.optional(bytes), "Burst size of the rate limit, in bytes",
            get: { $0[keyPath: limit]?.burst }, set: { $0[keyPath: limit]?.burst = $1 }
        ).needs(name).usually("0.1 s of the rate, at least 1M")
    }

    /// Reads bits per second (base 1000) or bytes (base 1024). `bps` isn't a unit: `tc` means bytes by it, others bits.
    fileprivate static func number(_ text: String, _ base: UInt64) -> UInt64? {
        let suffix = (base == 1000 ? ["bit/s", "bit"] : ["iB", "B"]).first(where: text.hasSuffix) ?? ""
        let (mega, giga) = (base * base, base * base * base)
        return quantity(
            String(text.dropLast(suffix.count)),
            units: ["": 1, "k": base, "K": base, "m": mega, "M": mega, "g": giga, "G": giga])
    }

    fileprivate static func text(_ number: UInt64, _ base: UInt64) -> String {
        var (left, signs) = (number, ["G", "M", "k"])
        while left > 0, left % base == 0, !signs.isEmpty {
            left /= base
            signs.removeLast()
        }
        let suffix = ["", "k", "M", "G"][3 - signs.count]
        return "\(left)\(suffix)"
    }
}

extension Form<RateLimit> {
    static let limit = text("64k to 400G bits per second, in whole thousands") { text in
        RateLimit(text: text).flatMap { RateLimit.rates.contains($0.kilobits) ? $0 : nil }
    } write: {
        $0.text
    }
}

extension Form<UInt32> {
    /// A rate, kept as kilobits per second.
    static let rate = Form<RateLimit>.limit.map(read: { $0.kilobits }, write: { RateLimit(kilobits: $0) })
}

extension RateLimit {
    /// A rate as people write it, such as `100M`; its burst apart.
    package var text: String { PortQuality.text(UInt64(kilobits) * 1000, 1000) }

    /// Reads ``text``.
    init?(text: String) {
        guard let bits = PortQuality.number(text, 1000), bits % 1000 == 0, let kilobits = UInt32(exactly: bits / 1000)
        else { return nil }
        self.init(kilobits: kilobits)
    }
}

extension Topology {
    /// The settings in force at a port: its own, and those of its bridge that it leaves out. Links inherit nothing.
    package func quality(of port: Port) -> PortQuality {
        guard port.peer == nil, let usual = bridges[port.path.device]?.quality else { return port.quality }
        var own = port.quality
        (own.egress, own.ingress) = (own.egress ?? usual.egress, own.ingress ?? usual.ingress)
        (own.guarantee, own.dscp) = (own.guarantee ?? usual.guarantee, own.dscp ?? usual.dscp)
        return own
    }

    func check(_ quality: PortQuality, of port: Port, _ found: inout [Problem]) {
        func problem(_ reason: String, _ remedy: String) { found.add("\(port.path) qos", reason, remedy: remedy) }
        if port.kind == .router { problem("isn't supported on a router's port", "set it on a workload port") }
        if case .peer = port.attachment { problem("isn't supported on a link", "set it on a workload port") }
        for (name, limit) in [("egress", quality.egress), ("ingress", quality.ingress)] {
            guard let limit else { continue }
            if !RateLimit.rates.contains(limit.kilobits) {
                problem("\(name) is \(limit.kilobits) kbit/s", "use 64k to 400G")
            }
            if let burst = limit.burst, !RateLimit.bursts.contains(burst) {
                problem("\(name)Burst is \(burst) bytes", "use 128k to 1G")
            }
        }
        if let guarantee = quality.guarantee {
            if !RateLimit.rates.contains(guarantee) { problem("guarantee is \(guarantee) kbit/s", "use 64k to 400G") }
            if let limit = quality.egress, limit.kilobits < guarantee {
                problem(
                    "guarantee is more than egress",
                    "raise egress to \(PortQuality.text(UInt64(guarantee) * 1000, 1000)), or lower the guarantee")
            }
        }
        if let dscp = quality.dscp, dscp > 63 { problem("dscp is \(dscp)", "use 0 to 63") }
    }
}

/// Bandwidth guarantees.
extension Topology {
    /// The sum of a host's guarantees in kbit/s.
    package func promised(by host: String) -> UInt64 {
        var sum: UInt64 = 0
        for path in ports.bound(to: host).values.joined() { sum += UInt64(ports[path].map(quality)?.guarantee ?? 0) }
        return sum
    }

    /// Checks that the guarantees fit each host's rate.
    func checkPromises(of places: Set<String>, _ found: inout [Problem]) {
        for host in places {
            guard let rate = hosts[host]?.rate else { continue }
            if !RateLimit.rates.contains(rate) {
                found.add(host, "rate is \(rate) kbit/s", remedy: "use 64k to 400G")
            }
            let most = UInt64(rate) * Host.promisable / 100
            let promised = promised(by: host)
            if promised > most {
                found.add(
                    host,
                    """
                    guarantees \(PortQuality.text(promised * 1000, 1000)) to its workloads, out of \
                    \(PortQuality.text(UInt64(rate) * 1000, 1000))
                    """,
                    remedy:
                        """
                        leave 10% for other traffic: limit qos guarantees to \(PortQuality.text(most * 1000, 1000)) \
                        in total, or move workloads
                        """
                )
            }
        }
    }
}

extension Host {
    /// Percent of a host's rate available for guarantees. The rest is for other machines and cluster traffic.
    static let promisable: UInt64 = 90

}
