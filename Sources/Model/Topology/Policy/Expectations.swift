// SPDX-License-Identifier: Apache-2.0
import Fields
import Wire

/// A sentence such as `web/vm1 reaches group db tcp 5432`.
package struct Claim: Sendable, Equatable {
    package var text: String
    package var from: Party
    package var to: Party
    package var reaches: Bool
    /// `nil`: a ping arrives, or nothing at all does.
    package var ipProtocol: UInt8?
    package var ports: PortRange?
    package var family: AddressFamily?

    fileprivate static let syntax =
        "`A reaches B` or `A cannot reach B`, then optionally `icmp`, `tcp 80`, `udp 53-54`, `ipv4` or `ipv6`"

    /// - Parameter tenant: names may leave it out.
    package init?(_ text: String, in tenant: String) {
        var words = text.split(whereSeparator: \.isWhitespace).map(String.init)[...]
        guard let from = Self.party(&words, tenant) else { return nil }
        reaches = words.first == "reaches"
        guard reaches || words.starts(with: ["cannot", "reach"]) else { return nil }
        words.removeFirst(reaches ? 1 : 2)
        guard let to = Self.party(&words, tenant) else { return nil }
        self.text = text
        self.from = from
        self.to = to
        while let word = words.popFirst() {
            if family == nil, word == "ipv4" || word == "ipv6" {
                family = word == "ipv4" ? .ipv4 : .ipv6
            } else if ipProtocol == nil, word == "icmp" {
                ipProtocol = IPProtocol.icmp
            } else if ipProtocol == nil, let transport = PublishedPort.Transport(rawValue: word),
                let range = words.popFirst().flatMap({ PortRange($0) }), range.first <= range.last
            {
                ipProtocol = transport.number
                ports = range
            } else {
                return nil
            }
        }
    }

    private static func party(_ words: inout ArraySlice<String>, _ tenant: String) -> Party? {
        guard let word = words.popFirst() else { return nil }
        if word == "group" {
            return words.popFirst().flatMap { DevicePath($0) ?? DevicePath("\(tenant)/\($0)") }.map(Party.group)
        }
        let name = word.hasPrefix(tenant + "/") || PortPath(word) != nil ? word : "\(tenant)/\(word)"
        return Party(unnamed: word) ?? PortPath(name).map(Party.port) ?? DevicePath(name).map(Party.device)
    }
}

/// Claims about the networks of a tenant. Changes are tested against them where they are planned.
package struct Expectations: Sendable, Equatable {
    package var path: DevicePath
    package var claims: [String] = []
    /// Whether the tenant's own key wrote them. They then bind no operator.
    package var isByTenant = false

    private static let most = 256
    private static let longest = 400

    package init(path: DevicePath) { self.path = path }
    package init(of tenant: String) { self.init(path: DevicePath(tenant: tenant, name: "default")) }
}

extension Expectations: TenantObject {
    package static let kind = ObjectKind(Self.self, code: 15, "expectation", layout: .tenantField, since: 8)
    package static let fields: [Field] = [
        Field(
            "expect", \.claims,
            .list(claim),
            "Reachability expectations that the topology must meet; \(most) at most"
        ).always().itemized { $0.claims }.mentioning(.expectation),
        Field(
            "byTenant", \.isByTenant, .flag,
            "Whether the expectations were set with the tenant's own access key; ignored in requests"
        ).only(in: .api)
            .always(in: .api)
            .unplanned(),
    ]
    /// Stores `TCP 22` as `tcp 22`, which nodes of all versions read.
    private static let claim = Form<String>.described(Claim.syntax) { text in
        guard text.utf8.count <= longest else { return nil }
        if Claim(text, in: "tenant") != nil { return text }
        let words = text.split(whereSeparator: \.isWhitespace).map(String.init)
        // The last three words at most are the protocol, its port and the family. Names keep their case.
        return (1...3).map { (words.dropLast($0) + words.suffix($0).map { $0.lowercased() }).joined(separator: " ") }
            .first { Claim($0, in: "tenant") != nil }
    }.matching(".+ (reaches|cannot +reach) .+")
    package static let columns = [Column(counting: "expect"), Column("byTenant")]
    package static func details(of object: Value) -> (columns: [Column], rows: [Value])? {
        ([Column("expect")], (object["expect"]?.items ?? []).map { ["expect": $0] })
    }

    package mutating func restoreOwnedFields(from topology: Topology) {
        isByTenant = topology.expectations(of: path.tenant)?.isByTenant ?? false
    }

    package func check(in topology: Topology, _ found: inout [Problem]) {
        if path != Expectations(of: path.tenant).path {
            found.add(key, "would have no effect", remedy: "name it default")
        }
        if claims.count > Self.most {
            found.add(
                key, "has \(claims.count) expectations",
                remedy: "use groups or bridges to reduce them to \(Self.most) at most")
        }
        for case let claim? in claims.map({ Claim($0, in: path.tenant) })
        where [claim.from, claim.to].contains(where: { $0.tenant ?? path.tenant != path.tenant }) {
            found.add(key, "\"\(claim.text)\" names another tenant", remedy: "write outside, or an address")
        }
    }
}

extension Topology {
    package func expectations(of tenant: String) -> Expectations? { self[Expectations(of: tenant).key]?.as() }
}
