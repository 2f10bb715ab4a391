// SPDX-License-Identifier: Apache-2.0
import Fields
import Wire

/// How much a port's machine may send and get, and how what it sends is marked.
package struct PortQuality: Sendable, Hashable {
    /// What the machine sends, at most.
    package var egress: RateLimit?
    /// What the machine gets, at most.
    package var ingress: RateLimit?
    /// What the machine may send to other hosts however much others send from its host, bits a second in thousands, headers of
    /// tunnels among them. Where the host's rate is known; see ``Host/rate``.
    package var guarantee: UInt32?
    /// The DSCP of what it sends (RFC 2474), 0 to 63, in the tunnels between hosts too; `nil`: as the machine says, and 0 in
    /// tunnels.
    package var dscp: UInt8?

    package init() {}

    /// Whether nothing is said.
    package var isEmpty: Bool { self == PortQuality() }
}

/// A rate that is not exceeded for longer than a burst lasts.
package struct RateLimit: Sendable, Hashable {
    /// Bits a second from the Ethernet header on, in thousands.
    package var kilobits: UInt32
    /// Bytes at once after a pause; `nil`: what the rate lets through in a tenth of a second, and ``usualBurst`` at least.
    package var burst: UInt32?

    /// What rates may be: 64 kbit/s to 400 Gbit/s.
    package static let rates: ClosedRange<UInt32> = 64...400_000_000
    /// What bursts may be, bytes. A sender's largest packet, which is cut to size later, must fit.
    package static let bursts: ClosedRange<UInt32> = 131_072...1_073_741_824

    /// Less than this, and TCP gets half of a low rate: its senders let go of 64 KiB at once, and what a meter does not let
    /// through they send again later and later.
    package static let usualBurst: UInt32 = 1 << 20

    /// A rate with the usual burst.
    package init(kilobits: UInt32, burst: UInt32? = nil) {
        self.kilobits = kilobits
        self.burst = burst
    }

    /// Bytes at once after a pause.
    package var effectiveBurst: UInt32 {
        let usual = UInt64(kilobits) * 1000 / 8 / 10
        return burst ?? UInt32(min(max(usual, UInt64(RateLimit.usualBurst)), UInt64(RateLimit.bursts.upperBound)))
    }
}

extension PortQuality: Record {
    package static let blank = PortQuality()
    package static let spelling = Spelling.lists
    package static let fields: [Field] = [
        Field("egress", \.egress, .optional(.limit), "The most that the machine may send"),
        burst("egress", \.egress),
        Field("ingress", \.ingress, .optional(.limit), "The most that it may get"),
        burst("ingress", \.ingress),
        Field("guarantee", \.guarantee, .optional(.rate), "It may send this much to other hosts, whatever others send"),
        Field("dscp", \.dscp, .optional(.number(0...63)), "Mark of its packets, in tunnels too").usually(
            "its own; 0 in tunnels"),
    ]

    private static func burst(_ name: String, _ limit: WritableKeyPath<PortQuality, RateLimit?>) -> Field {
        let bytes = Form<UInt32>.text("128k to 1G") { text in
            number(text, 1024).flatMap { UInt32(exactly: $0) }.flatMap { RateLimit.bursts.contains($0) ? $0 : nil }
        } write: {
            text(UInt64($0), 1024)
        }
        return Field(
            name + "Burst", Form<UInt32?>.optional(bytes), "Bytes that pass at once after a pause",
            get: { $0[keyPath: limit]?.burst }, set: { $0[keyPath: limit]?.burst = $1 }
        ).needs(name).usually("0.1 s of the rate, at least 1M")
    }

    fileprivate static func number(_ text: String, _ base: UInt64) -> UInt64? {
        let powers: [Character: Int] = ["k": 1, "K": 1, "M": 2, "G": 3]
        let power = text.last.flatMap { powers[$0] }
        guard let number = UInt64(power == nil ? text : String(text.dropLast())) else { return nil }
        var result = number
        for _ in 0..<(power ?? 0) {
            let (next, isOver) = result.multipliedReportingOverflow(by: base)
            if isOver { return nil }
            result = next
        }
        return result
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

/// What can be wrong with it.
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
        func problem(_ reason: String, _ remedy: String) {
            found.append(Problem("\(port.path) qos", reason, remedy: remedy))
        }
        if port.kind == .router { problem("is said of a router's port", "say it of the ports of machines") }
        if case .peer = port.attachment { problem("is said of a link", "say it of the ports of machines") }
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
                    "let it send \(PortQuality.text(UInt64(guarantee) * 1000, 1000)), or promise less")
            }
        }
        if let dscp = quality.dscp, dscp > 63 { problem("dscp is \(dscp)", "use 0 to 63") }
    }
}

/// What hosts promise to machines.
extension Topology {
    /// What a host promises to machines of its own, bits a second in thousands.
    package func promised(by host: String) -> UInt64 {
        var sum: UInt64 = 0
        for path in ports.bound(to: host).values.joined() { sum += UInt64(ports[path].map(quality)?.guarantee ?? 0) }
        return sum
    }

    /// Checks that hosts can keep what they promise to machines.
    func checkPromises(of places: Set<String>, _ found: inout [Problem]) {
        for host in places {
            guard let rate = hosts[host]?.rate else { continue }
            if !RateLimit.rates.contains(rate) {
                found.append(Problem(host, "rate is \(rate) kbit/s", remedy: "use 64k to 400G"))
            }
            let most = UInt64(rate) * Host.promisable / 100
            let promised = promised(by: host)
            if promised > most {
                found.append(
                    Problem(
                        host,
                        "promises \(PortQuality.text(promised * 1000, 1000)) to its machines, of \(PortQuality.text(UInt64(rate) * 1000, 1000))",
                        remedy:
                            "leave a tenth to all others: promise \(PortQuality.text(most * 1000, 1000)) at most (guarantee of qos), or move machines"
                    ))
            }
        }
    }
}

extension Host {
    /// How much of its rate a host may promise, of a hundred: the rest is for all others, and the cluster's own words.
    static let promisable: UInt64 = 90

}
