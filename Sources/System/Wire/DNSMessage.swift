// SPDX-License-Identifier: Apache-2.0

/// A DNS question, and the encoding of its answers (RFC 1035, 6891). Parsing never traps, whatever the bytes.
package struct DNSQuery: Sendable, Equatable {
    /// Types of records.
    package enum RecordType {
        /// An IPv4 address.
        package static let a: UInt16 = 1
        package static let ns: UInt16 = 2
        /// An alias: the name stands for another one.
        package static let cname: UInt16 = 5
        /// The start of a zone.
        package static let soa: UInt16 = 6
        /// A name for an address.
        package static let ptr: UInt16 = 12
        /// An IPv6 address (RFC 3596).
        package static let aaaa: UInt16 = 28
        /// Capabilities of the sender (RFC 6891).
        package static let opt: UInt16 = 41
        /// Zone transfers, which are answered with many messages (RFC 1995, 5936).
        package static let transfers: ClosedRange<UInt16> = 251...252
        package static let any: UInt16 = 255
    }

    /// Response codes.
    package enum Code: UInt16, Sendable {
        case noError = 0
        case malformed = 1
        case failure = 2
        case noName = 3
        case notImplemented = 4
        case refused = 5
    }

    /// The port of servers, UDP and TCP.
    package static let port: UInt16 = 53
    /// Longest UDP answer if the client doesn't state its own limit, bytes.
    package static let standardSize = 512
    /// Longest UDP answer that Selvage sends, bytes. It fits the smallest MTU that IPv6 allows, 1280 bytes.
    package static let longestUDPAnswer = 1232

    /// Chosen by the client.
    package var id: UInt16
    /// Operation code; 0: a standard question.
    package var operation: UInt8
    /// Whether the server should resolve names that it doesn't know itself.
    package var wantsRecursion: Bool
    /// Whether the server should skip the check of DNSSEC signatures (RFC 4035).
    package var checkingDisabled: Bool
    /// Labels of the name, in the client's spelling.
    package var labels: [[UInt8]]
    /// The type of record, such as ``RecordType/a``.
    package var type: UInt16
    /// DNS class of the question (QCLASS); 1 is IN.
    package var recordClass: UInt16
    /// Longest UDP answer that the client accepts, bytes; `nil`: the client didn't state it.
    package var size: UInt16?
    /// Whether the client requests DNSSEC signatures (RFC 3225).
    package var wantsSignatures = false
    /// Whether the question came by TCP, where answers have up to 65,535 bytes (RFC 7766 section 8).
    package var isOverTCP = false

    package init(id: UInt16, _ name: String, type: UInt16) {
        (self.id, self.type, recordClass, operation) = (id, type, 1, 0)
        (wantsRecursion, checkingDisabled) = (true, false)
        labels = name.split(separator: ".").map { Array($0.utf8.prefix(63)) }
    }

    /// Parses a message; `nil` if it doesn't have exactly one question.
    package init?(_ bytes: [UInt8]) {
        guard bytes.count >= 12, bytes[2] & 0x80 == 0 else { return nil }
        func half(_ at: Int) -> UInt16 { UInt16(bytes[at]) << 8 | UInt16(bytes[at + 1]) }
        id = half(0)
        operation = bytes[2] >> 3 & 0xf
        wantsRecursion = bytes[2] & 1 != 0
        checkingDisabled = bytes[3] & 0x10 != 0
        guard half(4) == 1, half(6) == 0, half(8) == 0 else { return nil }
        labels = []
        var (at, length) = (12, 1)
        while true {
            guard at < bytes.count else { return nil }
            let size = Int(bytes[at])
            at += 1
            if size == 0 { break }
            // Names can't be compressed here, because nothing comes before this one.
            length += size + 1
            guard size < 64, at + size <= bytes.count, length <= 255 else { return nil }
            labels.append(Array(bytes[at..<at + size]))
            at += size
        }
        guard at + 4 <= bytes.count else { return nil }
        (type, recordClass) = (half(at), half(at + 2))
        at += 4
        // An OPT record may follow: the root's name, the type, the longest answer, flags.
        if half(10) > 0, at + 11 <= bytes.count, bytes[at] == 0, half(at + 1) == RecordType.opt {
            size = half(at + 3)
            wantsSignatures = bytes[at + 7] & 0x80 != 0
        }
    }

    /// The usual name of a record type.
    package static func name(of type: UInt16) -> String {
        let known: [UInt16: String] = [
            1: "A", 2: "NS", 5: "CNAME", 6: "SOA", 12: "PTR", 15: "MX", 16: "TXT", 28: "AAAA", 33: "SRV", 64: "SVCB",
            65: "HTTPS", 255: "ANY",
        ]
        return known[type] ?? "TYPE\(type)"
    }

    /// The name in lower case, without the final dot. Control characters, spaces, dots, backslashes and bytes beyond ASCII are
    /// escaped as `\NNN`.
    package var name: String { Self.name(of: labels) }

    static func name(of labels: [some Sequence<UInt8>]) -> String {
        labels.map { label in
            var text = ""
            for byte in label {
                let isPlain = byte > 0x20 && byte < 0x7f && byte != UInt8(ascii: ".") && byte != UInt8(ascii: "\\")
                let lower = (65...90).contains(byte) ? byte + 32 : byte
                if isPlain {
                    text.unicodeScalars.append(Unicode.Scalar(lower))
                } else {
                    text += "\\" + String(repeating: "0", count: byte < 10 ? 2 : byte < 100 ? 1 : 0) + "\(byte)"
                }
            }
            return text
        }.joined(separator: ".")
    }

    /// The address that a reverse name stands for (RFC 1035 section 3.5, RFC 3596 section 2.5).
    package var reverseAddress: IPAddress? {
        let parts = name.split(separator: ".", omittingEmptySubsequences: false)
        guard parts.last == "arpa", parts.count >= 2 else { return nil }
        if parts[parts.count - 2] == "in-addr", parts.count == 6 {
            return IPAddress(parts.prefix(4).reversed().joined(separator: "."))
        }
        guard parts[parts.count - 2] == "ip6", parts.count == 34 else { return nil }
        var (high, low) = (UInt64(0), UInt64(0))
        for part in parts.prefix(32).reversed() {
            guard part.count == 1, let digit = UInt64(part, radix: 16) else { return nil }
            high = high << 4 | low >> 60
            low = low << 4 | digit
        }
        return IPAddress(high: high, low: low, family: .ipv6)
    }

    /// The question as a message to a server.
    package func encoded(size: UInt16? = nil) -> [UInt8] {
        var out = head(response: false, code: .noError)
        out[4 + 1] = 1
        if size != nil { out[10 + 1] = 1 }
        appendQuestion(to: &out)
        if let size {
            out += [0, 0, 41]
            out.append(network: size)
            out += [0, 0, wantsSignatures ? 0x80 : 0, 0, 0, 0]
        }
        return out
    }

    /// A record of an answer.
    package struct Record: Sendable, Equatable {
        /// The name that the record belongs to; `nil`: the name in the question.
        package var name: String?
        package var type: UInt16
        /// Time to live: how long clients may cache the record, seconds.
        package var seconds: UInt32
        package var data: [UInt8]

        package init(_ address: IPAddress, seconds: UInt32) {
            self.seconds = seconds
            (type, data) = (address.family == .ipv4 ? RecordType.a : RecordType.aaaa, [])
            if address.family == .ipv4 {
                data.append(network: UInt32(truncatingIfNeeded: address.high >> 32))
            } else {
                data.append(network: address.high)
                data.append(network: address.low)
            }
        }

        /// A record that holds a name, such as PTR or NS.
        package init(_ type: UInt16, _ name: String, seconds: UInt32) {
            (self.type, self.seconds, data) = (type, seconds, DNSQuery.encoded(name: name))
        }

        /// An SOA record. Its `seconds` also limit how long clients cache that a name doesn't exist (RFC 2308).
        package init(zone: String, seconds: UInt32) {
            (type, self.seconds, name) = (RecordType.soa, seconds, zone)
            data = DNSQuery.encoded(name: zone) + DNSQuery.encoded(name: "hostmaster." + zone)
            for number in [1, 3600, 600, 86_400, seconds] as [UInt32] { data.append(network: number) }
        }
    }

    /// The answer as a message. Records that don't fit are left out, and the message is marked as truncated (`TC`).
    ///
    /// - Parameter isOwn: whether the answer is authoritative (`AA`).
    package func answer(
        _ records: [Record] = [], authority: [Record] = [], code: Code = .noError, isOwn: Bool = true
    ) -> [UInt8] {
        var out = head(response: true, code: code)
        if isOwn { out[2] |= 0x04 }
        out[3] |= 0x80
        out[4 + 1] = 1
        appendQuestion(to: &out)
        let most = answerSize - (size == nil ? 0 : 11)
        for (at, list) in [(6, records), (8, authority)] {
            for record in list {
                var bytes: [UInt8] = record.name.map(DNSQuery.encoded) ?? [0xc0, 12]
                bytes.append(network: record.type)
                bytes.append(network: UInt16(1))
                bytes.append(network: record.seconds)
                bytes.append(network: UInt16(truncatingIfNeeded: record.data.count))
                bytes += record.data
                if out.count + bytes.count > most || out[at + 1] == .max {
                    out[2] |= 0x02
                    break
                }
                out += bytes
                out[at + 1] += 1
            }
        }
        if size != nil {
            out[10 + 1] = 1
            out += [0, 0, 41]
            out.append(network: UInt16(DNSQuery.longestUDPAnswer))
            out += [0, 0, wantsSignatures ? 0x80 : 0, 0, 0, 0]
        }
        return out
    }

    /// Longest answer to this question, bytes.
    package var answerSize: Int {
        isOverTCP ? Int(UInt16.max) : max(DNSQuery.standardSize, min(Int(size ?? 0), DNSQuery.longestUDPAnswer))
    }

    private func head(response: Bool, code: Code) -> [UInt8] {
        var out: [UInt8] = []
        out.append(network: id)
        out.append((response ? 0x80 : 0) | operation << 3 | (wantsRecursion ? 1 : 0))
        out.append((checkingDisabled ? 0x10 : 0) | UInt8(code.rawValue))
        return out + [UInt8](repeating: 0, count: 8)
    }

    func appendQuestion(to out: inout [UInt8]) {
        for label in labels {
            out.append(UInt8(label.count))
            out += label
        }
        out.append(0)
        out.append(network: type)
        out.append(network: recordClass)
    }

    /// A name encoded as labels.
    package static func encoded(name: String) -> [UInt8] {
        name.split(separator: ".").flatMap { [UInt8(min(63, $0.utf8.count))] + Array($0.utf8.prefix(63)) } + [0]
    }
}
