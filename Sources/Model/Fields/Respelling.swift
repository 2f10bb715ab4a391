// SPDX-License-Identifier: Apache-2.0

/// The usual spelling of a value that can't be read as it is: without blanks around it or inside a network or range, with MACs in
/// colons, and with its first word in lower case. Valid values never come here, so no meaning changes.
func respellings(of text: String) -> [String] {
    var words = text.split { $0.isWhitespace }.map { colonMAC($0) ?? String($0) }
    guard let first = words.first else { return [] }
    var all = [words.joined(separator: " ")]
    if text.allSatisfy({ $0.isHexDigit || $0.isWhitespace || ".:/-".contains($0) }),
        zip(words, words.dropFirst()).allSatisfy({ a, b in "/-".contains { a.last == $0 || b.first == $0 } })
    {
        all.append(words.joined())
    }
    words[0] = first.lowercased()
    return all + [words.joined(separator: " ")]
}

/// Converts `02-AB-CD-EF-00-01` (Windows), `02ab.cdef.0001` (Cisco) and `02ABCDEF0001` (Hyper-V).
private func colonMAC(_ word: Substring) -> String? {
    let groups = word.split(omittingEmptySubsequences: false) { $0 == "-" || $0 == "." }
    let digits = Array(groups.joined())
    guard digits.count == 12, digits.allSatisfy(\.isHexDigit), [1, 3, 6].contains(groups.count),
        groups.allSatisfy({ $0.count == 12 / groups.count })
    else { return nil }
    return (0..<6).map { String(digits[2 * $0...2 * $0 + 1]) }.joined(separator: ":")
}
