// SPDX-License-Identifier: Apache-2.0

/// Rewrites an IP packet inside another one, such as the packet that an ICMP error quotes. The kernel's datapath can't rewrite
/// that, nor ICMP identifiers. Checksums are updated incrementally (RFC 1624), also that of the surrounding message (RFC 5508
/// section 4).
package struct EmbeddedPacket {
    /// New values of the header fields.
    package struct Identity: Sendable, Hashable {
        /// Source address. Packets of the other family aren't changed.
        package var source: IPAddress
        package var destination: IPAddress
        /// Source and destination port; `nil`: unchanged.
        package var ports: (source: UInt16, destination: UInt16)?
        /// The identifier of an ICMP query; `nil`: unchanged.
        package var queryID: UInt16?

        package init(
            source: IPAddress, destination: IPAddress, ports: (source: UInt16, destination: UInt16)? = nil,
            queryID: UInt16? = nil
        ) {
            self.source = source
            self.destination = destination
            self.ports = ports
            self.queryID = queryID
        }

        package static func == (a: Identity, b: Identity) -> Bool {
            a.source == b.source && a.destination == b.destination && a.ports?.source == b.ports?.source
                && a.ports?.destination == b.ports?.destination && a.queryID == b.queryID
        }

        package func hash(into hasher: inout Hasher) {
            hasher.combine(source)
            hasher.combine(destination)
            hasher.combine(ports?.source)
            hasher.combine(ports?.destination)
            hasher.combine(queryID)
        }
    }

    private let bytes: UnsafeMutableRawBufferPointer
    private let start: Int
    private let end: Int
    private let outerChecksum: Int?

    /// The packet in `bytes` from `start` to `end`, which may be truncated.
    ///
    /// - Parameter outerChecksum: offset of the surrounding message's checksum. The distance from that message's start to the
    ///   packet must be even.
    package init(_ bytes: UnsafeMutableRawBufferPointer, from start: Int, to end: Int, outerChecksum: Int? = nil) {
        self.bytes = bytes
        self.start = start
        self.end = min(end, bytes.count)
        self.outerChecksum = outerChecksum
    }

    /// Rewrites the packet. Missing and malformed parts stay unchanged.
    package func write(_ identity: Identity) {
        guard start >= 0, end - start >= 20 else { return }
        let isV6 = bytes[start] >> 4 == 6
        guard isV6 == (identity.source.family == .ipv6), !isV6 || end - start >= 40 else { return }
        var transport = start + (isV6 ? 40 : Int(bytes[start] & 0xf) * 4)
        var ipProtocol = bytes[start + (isV6 ? 6 : 9)]
        let headerChecksum = isV6 ? nil : start + 10
        // A later fragment has no transport header.
        var isLater = !isV6 && load(start + 6) & 0x1fff != 0
        if isV6 { (ipProtocol, transport, isLater) = skipExtensions(ipProtocol, transport) }
        let transportChecksum = isLater ? nil : checksum(ipProtocol, transport)
        let pseudo = ipProtocol == IPProtocol.icmp ? nil : transportChecksum
        let words = isV6 ? 8 : 2
        for (at, address) in [
            (start + (isV6 ? 8 : 12), identity.source), (start + (isV6 ? 24 : 16), identity.destination),
        ] {
            for word in 0..<words {
                let half = word < 4 ? address.high : address.low
                let value = UInt16(truncatingIfNeeded: half >> UInt64(48 - 16 * (word % 4)))
                put(value, at: at + 2 * word, headerChecksum, pseudo, ipProtocol)
            }
        }
        if isLater { return }
        let hasPorts = [IPProtocol.tcp, IPProtocol.udp, IPProtocol.sctp].contains(ipProtocol)
        let isICMP = ipProtocol == (isV6 ? IPProtocol.icmpv6 : IPProtocol.icmp)
        if hasPorts, let ports = identity.ports, end >= transport + 4 {
            put(ports.source, at: transport, nil, transportChecksum, ipProtocol)
            put(ports.destination, at: transport + 2, nil, transportChecksum, ipProtocol)
        }
        if isICMP, let id = identity.queryID, end >= transport + 6 {
            put(id, at: transport + 4, nil, transportChecksum, ipProtocol)
        }
    }

    /// Sets the hop limit or TTL.
    package func write(ttl: UInt8) {
        guard end - start >= 20 else { return }
        if bytes[start] >> 4 == 6 {
            put(load(start + 6) & 0xff00 | UInt16(ttl), at: start + 6, nil, nil, 0)
        } else {
            put(UInt16(ttl) << 8 | load(start + 8) & 0xff, at: start + 8, start + 10, nil, 0)
        }
    }

    /// The protocol behind IPv6 extension headers, the offset of its header, and whether that header is missing.
    private func skipExtensions(_ first: UInt8, _ at: Int) -> (UInt8, Int, Bool) {
        var (next, at) = (first, at)
        for _ in 0..<8 {
            switch next {
            case 0, 43, 60:
                guard at + 2 <= end else { return (next, at, true) }
                (next, at) = (bytes[at], at + (Int(bytes[at + 1]) + 1) * 8)
            case IPProtocol.fragment:
                guard at + 8 <= end else { return (next, at, true) }
                if load(at + 2) & 0xfff8 != 0 { return (bytes[at], at + 8, true) }
                (next, at) = (bytes[at], at + 8)
            default: return (next, at, false)
            }
        }
        return (next, at, true)
    }

    private func checksum(_ ipProtocol: UInt8, _ transport: Int) -> Int? {
        let at: Int
        switch ipProtocol {
        case IPProtocol.tcp: at = transport + 16
        case IPProtocol.udp: at = transport + 6
        case IPProtocol.icmp, IPProtocol.icmpv6: at = transport + 2
        default: return nil
        }
        return at + 2 <= end ? at : nil
    }

    private func load(_ at: Int) -> UInt16 {
        UInt16(bigEndian: bytes.loadUnaligned(fromByteOffset: at, as: UInt16.self))
    }

    private func put(_ value: UInt16, at: Int, _ header: Int?, _ transport: Int?, _ ipProtocol: UInt8) {
        let old = load(at)
        guard old != value else { return }
        set(value, at: at)
        if let header { update(header, old, value, isUDP: false) }
        if let transport { update(transport, old, value, isUDP: ipProtocol == IPProtocol.udp) }
    }

    private func update(_ at: Int, _ old: UInt16, _ new: UInt16, isUDP: Bool) {
        let current = load(at)
        if isUDP, current == 0 { return }
        let updated = InternetChecksum.update(current, replacing: old, with: new)
        set(isUDP && updated == 0 ? 0xffff : updated, at: at)
    }

    /// Sets a word and updates the surrounding message's checksum.
    private func set(_ value: UInt16, at: Int) {
        let old = load(at)
        bytes.put16(value, at: at)
        guard let outerChecksum, old != value else { return }
        let current = load(outerChecksum)
        bytes.put16(InternetChecksum.update(current, replacing: old, with: value), at: outerChecksum)
    }
}
