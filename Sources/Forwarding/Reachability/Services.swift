// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// A set of the things that a client can ask for: ping, each port of TCP, UDP and SCTP, and each other protocol.
package typealias Services = RangeSet<Int>

/// The numbering of ``Services``. It is the same for both address families.
package enum Service {
    private static let transports = [IPProtocol.tcp, IPProtocol.udp, IPProtocol.sctp]
    static let extensionHeaders: [UInt8] = [0, 43, 44, 51, 59, 60]
    /// Without ICMP, IGMP and the extension headers of IPv6.
    private static let others = (3...UInt8.max).filter {
        !(transports + extensionHeaders + [IPProtocol.icmpv6]).contains($0)
    }
    private static let portCount = 1 << 16
    private static let firstOther = 1 + transports.count * portCount
    package static let ping = 0
    package static let all = 0..<firstOther + others.count

    /// - Parameter ipProtocol: one that has no number here counts as the next that has.
    package static func number(_ ipProtocol: UInt8, port: UInt16 = 0) -> Int {
        if ipProtocol == IPProtocol.icmp || ipProtocol == IPProtocol.icmpv6 { return ping }
        if let place = transports.firstIndex(of: ipProtocol) { return 1 + place * portCount + Int(port) }
        return firstOther + others.count { $0 < ipProtocol }
    }

    static func parts(of number: Int) -> (ipProtocol: UInt8, port: UInt16?) {
        if number == ping { return (IPProtocol.icmp, nil) }
        if number >= firstOther { return (others[number - firstOther], nil) }
        return (transports[(number - 1) / portCount], UInt16((number - 1) % portCount))
    }

    /// The first number of the next protocol with ports, or of the others.
    static func endOfKind(_ number: Int) -> Int {
        number >= firstOther ? all.upperBound : (number + portCount - 1) / portCount * portCount + 1
    }

    /// Such as `icmp`, `tcp 80`, `udp 1024-2047`, `sctp`, `protocol 47` or `everything`.
    package static func words(_ services: Services) -> [String] {
        if services == Services(all) { return ["everything"] }
        var words: [String] = []
        for range in services.ranges {
            var start = range.lowerBound
            while start < range.upperBound {
                let end = min(range.upperBound, endOfKind(start))
                words.append(word(start..<end))
                start = end
            }
        }
        return words
    }

    private static func word(_ range: Range<Int>) -> String {
        let (first, last) = (parts(of: range.lowerBound), parts(of: range.upperBound - 1))
        let name = IPProtocol.name(of: first.ipProtocol)
        if range.lowerBound == ping || range.count == portCount { return name }
        if let low = first.port, let high = last.port { return "\(name) \(PortRange(low, high))" }
        return range.count == others.count
            ? "other protocols" : "protocol \(PortRange(UInt16(first.ipProtocol), UInt16(last.ipProtocol)))"
    }
}
