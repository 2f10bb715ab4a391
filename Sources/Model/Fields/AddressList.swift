// SPDX-License-Identifier: Apache-2.0
import Wire

/// Block lists as they are published: addresses, networks and ranges, separated by spaces, commas or lines, with comments after
/// `#` or `;`.
package enum AddressList {
    /// The entries of a text, with their line numbers. They aren't validated.
    package static func entries(in text: String) -> [(line: Int, text: String)] {
        var found: [(line: Int, text: String)] = []
        var line = 1
        var word: [UInt8] = []
        var isComment = false
        var previous: UInt8 = 0
        var continuesRange = false
        func endWord() {
            guard !word.isEmpty else { return }
            let text = String(decoding: word, as: UTF8.self)
            // A range may have spaces around its hyphen.
            if found.last?.line == line, continuesRange || word[0] == UInt8(ascii: "-") {
                found[found.count - 1].text += text
            } else {
                found.append((line, text))
            }
            continuesRange = word.last == UInt8(ascii: "-")
            word.removeAll(keepingCapacity: true)
        }
        for byte in text.utf8 {
            defer { previous = byte }
            switch byte {
            case 10, 13:
                endWord()
                isComment = false
                if byte == 13 || previous != 13 { line += 1 }
            case UInt8(ascii: "#"), UInt8(ascii: ";"):
                endWord()
                isComment = true
            case 9, 32, UInt8(ascii: ","): endWord()
            default: if !isComment { word.append(byte) }
            }
        }
        endWord()
        return found
    }

    /// The fewest networks that cover a range such as `10.0.0.5-10.0.0.20`; `nil` if the text is no such range.
    package static func networks(inRange text: String) -> [Prefix]? {
        let ends = text.split(separator: "-", omittingEmptySubsequences: false).map { IPAddress(String($0)) }
        guard ends.count == 2, let first = ends[0], let last = ends[1], first.family == last.family, first <= last
        else {
            return nil
        }
        let width = first.family.width
        // IPv4 addresses are stored in the highest bits.
        func number(_ address: IPAddress) -> UInt128 {
            (UInt128(address.high) << 64 | UInt128(address.low)) >> (128 - width)
        }
        var networks: [Prefix] = []
        var next = number(first)
        while true {
            let left = number(last) - next
            let fitting = left == .max ? 128 : 127 - (left + 1).leadingZeroBitCount
            let hostBits = min(next.trailingZeroBitCount, fitting, width)
            let bits = next << (128 - width)
            let address = IPAddress(
                high: UInt64(bits >> 64), low: UInt64(truncatingIfNeeded: bits), family: first.family)
            networks.append(Prefix(address, length: width - hostBits))
            let size = UInt128.max >> (128 - hostBits)
            if size >= left { return networks }
            next += size + 1
        }
    }
}
