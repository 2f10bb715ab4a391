// SPDX-License-Identifier: Apache-2.0
import Wire

/// Lines with two addresses. They may be a list, a network with its mask, or the ends of a range.
extension AddressList {
    /// A line that has several meanings.
    package struct AmbiguousLine: Error, Equatable {
        package var line: Int
        package var reason: String
        package var remedy: String
    }

    /// Joins each IPv4 address with the netmask or wildcard mask after it, and refuses what could be misread.
    ///
    /// - Parameter isFile: otherwise the entries are a list that somebody typed, so that two addresses are never a range.
    package static func resolvingPairs(in entries: [(line: Int, text: String)], isFile: Bool) throws(AmbiguousLine)
        -> [(line: Int, text: String)]
    {
        var found: [(line: Int, text: String)] = []
        for entry in entries {
            let parts = entry.text.split(separator: "/", maxSplits: 1).map(String.init)
            if parts.count == 2, IPAddress(parts[0])?.v4 != nil, let mask = IPAddress(parts[1])?.v4,
                let length = netmaskLength(mask.bits)
            {
                found.append((entry.line, "\(parts[0])/\(length)"))
            } else if let last = found.last, last.line == entry.line, let address = IPAddress(last.text)?.v4,
                let second = IPAddress(entry.text)?.v4, isFile || (second.bits != .max && second.bits != 0),
                let length = try length(ofMask: second.bits, after: address.bits, entry)
            {
                found[found.count - 1].text += "/\(length)"
            } else {
                found.append(entry)
            }
        }
        if isFile { try refuseRanges(in: found) }
        return found
    }

    private static func netmaskLength(_ bits: UInt32) -> Int? {
        bits.nonzeroBitCount + bits.trailingZeroBitCount == 32 ? bits.nonzeroBitCount : nil
    }

    /// `nil` if the bits are an ordinary address. No host has one in 0.0.0.0/8 or 255.0.0.0/8.
    private static func length(ofMask bits: UInt32, after address: UInt32, _ entry: (line: Int, text: String))
        throws(AmbiguousLine) -> Int?
    {
        let isReserved = bits >> 24 == 0 || bits >> 24 == 255
        // All zeros or all ones mean one address as one kind of mask, and the whole Internet as the other.
        let isAmbiguous = bits == 0 || bits == .max && address & 0xff == 0
        for mask in [bits, ~bits] where !isAmbiguous {
            if let length = netmaskLength(mask), isReserved || address & ~mask == 0 { return length }
        }
        guard isReserved else { return nil }
        throw AmbiguousLine(
            line: entry.line, reason: "\(entry.text) may be a mask, but doesn't give one prefix length",
            remedy: "write the network as ADDRESS/LENGTH")
    }

    /// Two ascending addresses are suspect if they span whole networks, or if the file has several such lines.
    private static func refuseRanges(in entries: [(line: Int, text: String)]) throws(AmbiguousLine) {
        var pairs: [(line: Int, first: IPAddress, last: IPAddress)] = []
        for index in entries.indices.dropFirst() where entries[index].line == entries[index - 1].line {
            let line = entries[index].line
            let isAlone = [index - 2, index + 1].allSatisfy {
                !entries.indices.contains($0) || entries[$0].line != line
            }
            guard isAlone, let first = IPAddress(entries[index - 1].text), let last = IPAddress(entries[index].text),
                first.family == last.family, first <= last
            else { continue }
            pairs.append((line, first, last))
        }
        func lastByte(_ address: IPAddress) -> UInt8 {
            address.v4.map { UInt8(truncatingIfNeeded: $0.bits) } ?? UInt8(truncatingIfNeeded: address.low)
        }
        let suspect = pairs.first { pairs.count > 1 || lastByte($0.first) % 4 == 0 && lastByte($0.last) % 4 == 3 }
        guard let pair = suspect else { return }
        throw AmbiguousLine(
            line: pair.line, reason: "\(pair.first) and \(pair.last) may be two addresses, or the ends of a range",
            remedy: "write \(pair.first)-\(pair.last) for the range, or give each address its own line")
    }
}
