// SPDX-License-Identifier: Apache-2.0
import Wire

/// Number of redirected connections by server and port, and of direct ones by server.
package struct RedirectedCounts: ~Copyable {
    private var counts = HashIndex()

    /// Number of connections redirected to a port of a machine.
    func count(of address: IPAddress, port: UInt16, ipProtocol: UInt8, zone: Tag) -> Int {
        Int(counts[Self.key(address, port, ipProtocol, zone)] ?? 0)
    }

    /// Counts a connection that begins (1) or ends (-1).
    mutating func change(_ record: TranslationTable.Record, by change: Int) {
        let (asked, sent) = (record.original, record.reply)
        let isDirect = asked.destination == sent.source && asked.destinationPort == sent.sourcePort
        // Answers to a masqueraded source are found by its translation anyway.
        if isDirect, asked.source != sent.destination { return }
        let key =
            isDirect
            ? Self.direct(sent.source, record.zone)
            : Self.key(sent.source, sent.sourcePort, sent.ipProtocol, record.zone)
        let count = Int(counts[key] ?? 0) + change
        counts[key] = count > 0 ? UInt64(count) : nil
    }

    /// Number of connections to a machine's own address.
    func direct(to address: IPAddress, zone: Tag) -> Int { Int(counts[Self.direct(address, zone)] ?? 0) }

    private static func direct(_ address: IPAddress, _ zone: Tag) -> UInt64 { Tag.direct(address, zone: zone).bits }

    /// Hash of a machine's port in a zone.
    package static func key(_ address: IPAddress, _ port: UInt16, _ ipProtocol: UInt8, _ zone: Tag) -> UInt64 {
        mix(
            mix(address.high ^ zone.bits, address.low ^ 0x9e37_79b9_7f4a_7c15),
            UInt64(port) << 8 | UInt64(ipProtocol) | 1 << 32)
    }
}
