// SPDX-License-Identifier: Apache-2.0

/// Whether a text can name a tenant, device, port or host: 1 to 63 letters, digits, `-`, `_` or `.`, beginning with a
/// letter or digit. Such names pass through paths, labels and file names without quoting.
package func isValidName(_ text: String) -> Bool {
    // A variable: its bytes are read in place, a constant's one by one.
    var text = text
    return text.withUTF8 { bytes in
        guard (1...63).contains(bytes.count), isAlphanumeric(bytes[0]) else { return false }
        for byte in bytes where !isAlphanumeric(byte) {
            guard byte == UInt8(ascii: "-") || byte == UInt8(ascii: "_") || byte == UInt8(ascii: ".") else {
                return false
            }
        }
        return true
    }
}

package func isValidName(_ text: some StringProtocol) -> Bool { isValidName(String(text)) }

/// The remedy for a text that isn't a valid name.
package let nameRule = "use up to 63 of a-z, A-Z, 0-9, -, _ and ., beginning with a letter or digit"

private func isAlphanumeric(_ byte: UInt8) -> Bool {
    (48...57).contains(byte) || (65...90).contains(byte) || (97...122).contains(byte)
}

/// The remedy for an unknown name: the nearest known one, or all of them.
package func suggestion(_ name: String, _ known: [String]) -> String {
    // A device may be named without its tenant.
    func score(_ candidate: String) -> Int {
        min(distance(name, candidate), distance(name, candidate.split(separator: "/").last.map(String.init) ?? ""))
    }
    // Swapped letters are the likeliest slip.
    let letters = name.utf8.prefix(64).sorted()
    let scores = known.map { (name: $0, score: 2 * score($0) - ($0.utf8.sorted() == letters ? 1 : 0)) }
    if let (near, least) = scores.min(by: { $0.score < $1.score }), least <= 4 { return "did you mean \(near)?" }
    return "known here: " + known.joined(separator: ", ")
}

private func distance(_ a: String, _ b: String) -> Int {
    let a = Array(a.utf8.prefix(64))
    let b = Array(b.utf8)
    var row = Array(0...b.count)
    for i in 0..<a.count {
        var previous = row[0]
        row[0] = i + 1
        for j in 0..<b.count {
            let cost = min(row[j + 1] + 1, row[j] + 1, previous + (a[i] == b[j] ? 0 : 1))
            previous = row[j + 1]
            row[j + 1] = cost
        }
    }
    return row[b.count]
}
