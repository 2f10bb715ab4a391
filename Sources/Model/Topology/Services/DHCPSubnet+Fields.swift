// SPDX-License-Identifier: Apache-2.0
import Fields
import Wire

extension DHCPSubnet: Record {
    package static let blank = DHCPSubnet(.all(.ipv4))
    package static let spelling = Spelling.lists
    package static let fields: [Field] = [
        Field("subnet", \.subnet, .network, "Subnet to serve").usually("the bridge's subnet").identifyingItem(),
        Field("range", \.ranges, .list(range), "Addresses to lease; 65,536 at most, an IPv6 range within one /64"),
        Field("hosts", \.hosts, .list(host), "Static leases; 1024 at most"),
        Field("server", \.server, .optional(.address), "IPv4: source address of DHCP replies").usually(
            "the router, or else the first address"),
        Field("router", \.router, .optional(.address), "IPv4: default gateway").usually("the router on the bridge"),
        Field("dns", \.nameServers, .list(.address), "Name servers; 16 at most").usually("the bridge's `dns`"),
        Field("domain", \.domain, .optional(.domain), "Domain of the workloads").usually("the bridge's `dns`"),
        Field("search", \.search, .list(.domain), "Search domains; 16 at most"),
        Field("ntp", \.timeServers, .list(.address), "Time servers; 16 at most"),
        Field("mtu", \.mtu, .optional(.number(576...9000)), "IPv4: MTU of the workloads").usually("the overlay MTU"),
        Field("lease", \.lease, .seconds(leases), "Lease time in seconds"),
        Field("routes", \.routes, .list(route), "IPv4: additional static routes; 16 at most"),
        Field("bootFile", \.bootFile, .optional(file), "Network boot: file name, or a URL for IPv6"),
        Field("bootServer", \.bootServer, .optional(.address), "IPv4: network boot server"),
        Field("options", \.options, optionList, "Additional DHCP options, with codes 1 to 254"),
        Field("stateless", \.isStateless, .flag, "IPv6: stateless DHCPv6, which provides options but no addresses"),
    ]

    static let range = Form<DHCPRange>.described("10.0.1.100-10.0.1.199") { DHCPRange($0) }
    private static let host = Form<DHCPHost>.described("\"MAC ADDRESS [NAME]\"") { DHCPHost($0) }
    private static let route = Form<DHCPRoute>.described("NETWORK via ADDRESS") { DHCPRoute($0) }
    private static let file = Form<String>.checked("text of up to 127 bytes") { (1...127).contains($0.utf8.count) }
    private static let optionList: Form<[UInt8: [UInt8]]> = Form<[(UInt8, [UInt8])]>
        .list(.text("43 0x0102, or 66 TEXT", parse: option) { "\($0.0) \(hex($0.1))" })
        .map(
            read: { Dictionary($0) { _, last in last } },
            write: { all in all.keys.sorted().map { ($0, all[$0] ?? []) } })

    package var caption: String? { subnet.description }

    package mutating func finish(_ given: Value, _ scope: Scope) throws(Mistake) {
        if given["subnet"] != nil { return }
        let networks = (scope.parent as? Bridge)?.subnets ?? []
        guard let first = networks.first(where: { $0.family == .ipv4 }) ?? networks.first else {
            throw Mistake("has no network", "give the bridge a subnet, or write dhcp: { subnet: 10.0.1.0/24 }")
        }
        subnet = first
    }

    private static func hex(_ bytes: [UInt8]) -> String {
        "0x" + bytes.map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }.joined()
    }

    /// A name with dots (RFC 1035 section 2.3.1).
    static func domain(_ text: String) -> String? {
        let labels = text.split(separator: ".", omittingEmptySubsequences: false)
        let isName = labels.allSatisfy { label in
            (1...63).contains(label.utf8.count)
                && label.utf8.allSatisfy {
                    (48...57).contains($0) || (65...90).contains($0) || (97...122).contains($0)
                        || $0 == UInt8(ascii: "-") || $0 == UInt8(ascii: "_")
                }
        }
        return isName && text.utf8.count < 254 ? text : nil
    }

    /// Number and value: hexadecimal behind `0x`, otherwise text.
    private static func option(_ text: String) -> (UInt8, [UInt8])? {
        guard let space = text.firstIndex(of: " "), let code = UInt8(text[..<space]) else { return nil }
        let value = text[text.index(after: space)...]
        guard value.hasPrefix("0x") else { return value.isEmpty ? nil : (code, Array(value.utf8)) }
        let digits = Array(value.utf8.dropFirst(2)).compactMap { Character(Unicode.Scalar($0)).hexDigitValue }
        guard digits.count == value.utf8.count - 2, digits.count % 2 == 0, !digits.isEmpty else { return nil }
        return (code, stride(from: 0, to: digits.count, by: 2).map { UInt8(digits[$0] << 4 | digits[$0 + 1]) })
    }
}

extension Form<String> {
    static let domain = described("a domain such as example.org", parse: DHCPSubnet.domain)
}
