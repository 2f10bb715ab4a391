// SPDX-License-Identifier: Apache-2.0

/// The addresses that a reply gives for the name in its question.
extension DNSReply {
    /// Each TTL is in seconds, and is the shortest one on the way from the question.
    package struct Resolution: Sendable {
        /// The targets of the CNAME chain, in order.
        package var aliases: [(name: String, ttl: UInt32)] = []
        package var addresses: [(address: IPAddress, ttl: UInt32)] = []
    }

    /// Resolvers follow at most 8 to 16 CNAMEs.
    private static let maxAliases = 16
    /// A name has at most 127 labels, and each may end in a pointer.
    private static let maxNameSteps = 255
    /// Limits the work for a reply. The records of one name follow each other, and their name is decoded once.
    private static let maxDecodedNames = 64

    /// Follows the CNAME chain from a name. Records for other names, and those of other sections, don't count.
    package func resolution(of name: String) -> Resolution {
        var result = Resolution()
        guard code == 0 else { return result }
        var targets: [String: (name: String, ttl: UInt32)] = [:]
        var addresses: [(owner: String, address: IPAddress, ttl: UInt32)] = []
        // Most records point to the question.
        var previous: (bytes: ArraySlice<UInt8>, name: String?) = ([0xc0, 0x0c], name)
        var decoded = 0
        for (start, at) in answerStarts where number(at: at + 2, size: 2) == 1 && decoded < Self.maxDecodedNames {
            if bytes[start..<at] != previous.bytes {
                previous = (bytes[start..<at], self.name(at: start))
                decoded += 1
            }
            guard let owner = previous.name else { continue }
            let (data, given) = (at + 10, UInt32(number(at: at + 4, size: 4)))
            let ttl = given > .max / 2 ? 0 : given
            switch (UInt16(number(at: at, size: 2)), number(at: at + 8, size: 2)) {
            case (DNSQuery.RecordType.a, 4):
                addresses.append((owner, IPAddress(IPv4Address(bits: UInt32(number(at: data, size: 4)))), ttl))
            case (DNSQuery.RecordType.aaaa, 16):
                let (high, low) = (number(at: data, size: 8), number(at: data + 8, size: 8))
                addresses.append((owner, IPAddress(high: high, low: low, family: .ipv6), ttl))
            case (DNSQuery.RecordType.cname, 1...):
                if targets[owner] == nil { targets[owner] = self.name(at: data).map { ($0, ttl) } }
                decoded += 1
            default: break
            }
        }
        var chain = [name: UInt32.max]
        var (last, ttl) = (name, UInt32.max)
        while let next = targets[last], chain[next.name] == nil, result.aliases.count < Self.maxAliases {
            (last, ttl) = (next.name, min(ttl, next.ttl))
            chain[last] = ttl
            result.aliases.append((last, ttl))
        }
        result.addresses = addresses.compactMap { record in
            chain[record.owner].map { (record.address, min($0, record.ttl)) }
        }
        return result
    }

    private func number(at offset: Int, size: Int) -> UInt64 {
        bytes[offset..<offset + size].reduce(0) { $0 << 8 | UInt64($1) }
    }

    /// A name as ``DNSQuery/name`` writes it; `nil` if it is malformed, too long, or its pointers loop.
    private func name(at start: Int) -> String? {
        var labels: [ArraySlice<UInt8>] = []
        var (at, length) = (start, 1)
        for _ in 0..<Self.maxNameSteps {
            guard at < bytes.count else { return nil }
            let size = Int(bytes[at])
            if size == 0 { return DNSQuery.name(of: labels) }
            if size >= 0xc0 {
                guard at + 1 < bytes.count else { return nil }
                at = Int(number(at: at, size: 2) & 0x3fff)
                continue
            }
            length += size + 1
            guard size < 64, at + size < bytes.count, length <= 255 else { return nil }
            labels.append(bytes[at + 1...at + size])
            at += size + 1
        }
        return nil
    }
}
