// SPDX-License-Identifier: Apache-2.0
import Fields

/// JSON escapes a character beyond U+FFFF as two UTF-16 code units, which libyaml refuses.
enum SurrogatePairs {
    /// The text with YAML's own escapes for these pairs; `nil` if it has none. Only documents that are JSON change, because in
    /// other YAML a backslash may be plain text.
    static func joined(inJSONOf text: String) -> String? {
        var documents: [[UInt8]] = [[]]
        for line in text.utf8.split(separator: 10, omittingEmptySubsequences: false) {
            // Separators and comments stand apart, so that the rest can be JSON.
            let isApart = line.starts(with: "---".utf8) || line.first == UInt8(ascii: "#")
            if isApart { documents.append([]) }
            documents[documents.count - 1] += line + [10]
            if isApart { documents.append([]) }
        }
        let joined = documents.map { (try? Value(json: $0)) == nil ? $0 : join($0) }
        return joined == documents ? nil : String(decoding: joined.joined().dropLast(), as: UTF8.self)
    }

    private static func join(_ json: [UInt8]) -> [UInt8] {
        func codeUnit(at start: Int, in range: ClosedRange<UInt32>) -> UInt32? {
            guard start + 6 <= json.count, json[start...].starts(with: "\\u".utf8),
                let unit = UInt32(String(decoding: json[start + 2..<start + 6], as: UTF8.self), radix: 16)
            else { return nil }
            return range.contains(unit) ? unit - range.lowerBound : nil
        }
        var result: [UInt8] = []
        var index = 0
        while index < json.count {
            if let high = codeUnit(at: index, in: 0xd800...0xdbff),
                let low = codeUnit(at: index + 6, in: 0xdc00...0xdfff)
            {
                let digits = String(0x1_0000 + (high << 10 | low), radix: 16)
                result += ("\\U" + String(repeating: "0", count: 8 - digits.count) + digits).utf8
                index += 12
            } else {
                let end = min(json.count, index + (json[index] == UInt8(ascii: "\\") ? 2 : 1))
                result += json[index..<end]
                index = end
            }
        }
        return result
    }
}
