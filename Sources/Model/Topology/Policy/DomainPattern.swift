// SPDX-License-Identifier: Apache-2.0
import Fields
import Wire

/// An item of a rule's `domains`: a DNS name, `*.` before a name for all names below it, or `*` for all names.
package struct DomainPattern: Sendable, Hashable, Comparable, CustomStringConvertible {
    /// In lower case, without a final dot.
    package let description: String

    /// The first command format with `domains`, `dnsProxy` and `fromGroup`. Resolved names are replicated from it on.
    package static let format: UInt8 = 16
    package static let perRule = 256
    /// The longest DNS name in bytes (RFC 1035 section 2.3.4).
    package static let maxLength = 253

    private init(unchecked text: String) { description = text }

    package init(parsing text: String) throws(Mistake) {
        let example = "write a name such as git.example.org, or \"*.example.org\" for all names below one"
        guard text.utf8.allSatisfy({ $0 < 0x80 }) else {
            throw Mistake("isn't ASCII", "write an internationalized name in its xn-- form")
        }
        description = (text.hasSuffix(".") ? String(text.dropLast()) : text).lowercased()
        if description == "*" { return }
        if IPAddress(String(description.prefix { $0 != "/" })) != nil {
            throw Mistake("is an address", "use network in a security group, or destination in a chain")
        }
        if description.contains("/") || description.contains(":") {
            throw Mistake("has a scheme, a port or a path", example)
        }
        let name = description.dropFirst(description.hasPrefix("*.") ? 2 : 0)
        if name.contains("*") { throw Mistake("has a * that isn't the whole first label", example) }
        let isValid = name.split(separator: ".", omittingEmptySubsequences: false).allSatisfy { label in
            (1...63).contains(label.utf8.count) && label.allSatisfy { $0.isLetter || $0.isNumber || "-_".contains($0) }
        }
        guard isValid, description.utf8.count <= Self.maxLength else { throw Mistake("isn't a DNS name", example) }
    }

    /// The pattern that matches only this name; `nil` if the name has characters that patterns can't have.
    package init?(exactly name: String) {
        guard !name.hasPrefix("*"), let pattern = try? Self(parsing: name) else { return nil }
        self = pattern
    }

    /// The most specific pattern that matches a name and satisfies `isListed`. If the name is itself a wildcard pattern, the
    /// result matches all names that it does.
    ///
    /// - Parameter name: as ``DNSQuery/name`` writes it, so every dot separates two labels.
    package static func longest(matching name: String, where isListed: (Self) -> Bool) -> Self? {
        if isListed(Self(unchecked: name)) { return Self(unchecked: name) }
        for dot in name.utf8.indices where name.utf8[dot] == UInt8(ascii: ".") {
            let wildcard = Self(unchecked: "*" + name[dot...])
            if isListed(wildcard) { return wildcard }
        }
        return isListed(Self(unchecked: "*")) ? Self(unchecked: "*") : nil
    }

    package static func < (a: Self, b: Self) -> Bool { a.description < b.description }

    static let list = Form<Set<Self>>.set(
        .described("a DNS name, \"*.NAME\" or \"*\"") { try DomainPattern(parsing: $0) }
    ).nonEmpty
}

extension Set<DomainPattern> {
    package func matches(_ name: String) -> Bool { DomainPattern.longest(matching: name, where: contains) != nil }
}
