// SPDX-License-Identifier: Apache-2.0
import Fields

/// Takes secrets out of the texts of a bundle.
///
/// A bundle has no file with secrets. But the topology has passwords, and logs quote routing daemons and clients.
package struct Redaction: Sendable {
    /// Keys of a manifest whose values are secret. Texts are also cut off behind these words.
    package static let secretKeys = ["password", "snippet", "userData"]
    private static let mask = "(hidden)"
    /// Keys, tokens and the secrets of flow state are at least this many hexadecimal digits.
    private static let secretDigits = 32
    /// Shorter passwords are parts of ordinary words, where masks would give them away.
    private static let shortestSought = 4

    /// The secrets of the manifests so far.
    private var known: Set<String> = []

    package init() {}

    /// A manifest without its secrets, which are also hidden in all later texts.
    package mutating func hide(inManifest value: Value) -> Value {
        if value.isArray { return .array(value.items.map { hide(inManifest: $0) }) }
        guard value.isObject else { return value }
        var result = value
        result.members = value.members.map { member in
            guard Self.secretKeys.contains(member.key), let secret = member.value.text else {
                return Value.Member(member.key, hide(inManifest: member.value))
            }
            known.formUnion(secret.split(separator: "\n").map(String.init).filter { $0.count >= Self.shortestSought })
            return Value.Member(member.key, .string(Self.mask))
        }
        return result
    }

    /// A text without known secrets, and without anything that looks like one.
    package func hide(in text: String) -> String {
        // Longer ones first, because one secret may be part of another.
        let sought = known.sorted { $0.count > $1.count }.map { Array($0.utf8) }
        var isInKey = false
        let lines = text.utf8.split(separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false).map { slice in
            var line = Array(slice)
            if Self.find(Array("PRIVATE KEY-----".utf8), in: line) != nil {
                isInKey = Self.find(Array("-----END".utf8), in: line) == nil
                return Self.mask
            }
            if isInKey { return Self.mask }
            for secret in sought { Self.replace(secret, in: &line) }
            for word in Self.secretKeys {
                guard let found = Self.find(Array(word.lowercased().utf8), in: line.map { $0 | 0x20 }) else { continue }
                line.replaceSubrange(found.upperBound..., with: " \(Self.mask)".utf8)
            }
            return String(decoding: Self.withoutLongNumbers(line), as: UTF8.self)
        }
        return lines.joined(separator: "\n")
    }

    private static func find(_ word: [UInt8], in line: [UInt8], from start: Int = 0) -> Range<Int>? {
        var at = start
        while at + word.count <= line.count {
            if line[at] == word[0], line[at...].starts(with: word) { return at..<at + word.count }
            at += 1
        }
        return nil
    }

    private static func replace(_ secret: [UInt8], in line: inout [UInt8]) {
        var start = 0
        while let found = find(secret, in: line, from: start) {
            line.replaceSubrange(found, with: mask.utf8)
            start = found.lowerBound + mask.utf8.count
        }
    }

    private static func withoutLongNumbers(_ line: [UInt8]) -> [UInt8] {
        var result: [UInt8] = []
        var digits = 0
        // The last byte ends a number at the end of the line.
        for byte in line + [0] {
            let isDigit = (0x30...0x39).contains(byte) || (0x61...0x66).contains(byte | 0x20)
            if !isDigit, digits >= secretDigits { result.replaceSubrange((result.count - digits)..., with: mask.utf8) }
            digits = isDigit ? digits + 1 : 0
            result.append(byte)
        }
        return result.dropLast()
    }
}
