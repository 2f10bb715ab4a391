// SPDX-License-Identifier: Apache-2.0
import Wire

/// Reads frames as Linux does. It shares no code with the product's parser, and reads on where that
/// stops.
struct LinuxReceiver {
    struct Reading {
        var etherSource: MACAddress
        /// VLANs of the tags, without those that only carry a priority.
        var vlans: [UInt16] = []
        /// The outermost tag's VLAN, which a switch goes by; `nil`: untagged.
        var outerVLAN: UInt16?
        var isARP = false
        /// The IP source, or the sender of ARP.
        var source: IPAddress?
        var destination: IPAddress?
        /// `nil` for fragments but the one that completes its packet.
        var ipProtocol: UInt8?
        var ports: (source: UInt16, destination: UInt16)?
        var icmpv6Type: UInt8?
        /// The target of a neighbor advertisement.
        var advertised: IPAddress?
    }

    /// The first fragment that waits for its second.
    private var held: (next: UInt8, bytes: [UInt8])?

    mutating func read(_ frame: [UInt8]) -> Reading {
        var reading = Reading(etherSource: MACAddress(bits: number(frame, 6, 6)))
        var at = 12
        while [0x8100, 0x88a8].contains(number(frame, at, 2)) {
            let vlan = UInt16(number(frame, at + 2, 2) & 0xfff)
            if at == 12 { reading.outerVLAN = vlan }
            if vlan != 0 { reading.vlans.append(vlan) }
            at += 4
        }
        let packet = Array(frame.dropFirst(at + 2))
        switch number(frame, at, 2) {
        case 0x0806 where [1, 6].contains(number(packet, 0, 2)):
            reading.isARP = true
            reading.source = address(packet, 14, .ipv4)
        case 0x0800: readIPv4(packet, &reading)
        case 0x86dd: readIPv6(packet, &reading)
        default: break
        }
        return reading
    }

    private mutating func readIPv4(_ packet: [UInt8], _ reading: inout Reading) {
        reading.source = address(packet, 12, .ipv4)
        reading.destination = address(packet, 16, .ipv4)
        let data = Array(packet.prefix(Int(number(packet, 2, 2))).dropFirst(Int(packet[0] & 15) * 4))
        let field = number(packet, 6, 2)
        guard let whole = assemble(packet[9], data, isLater: field & 0x1fff != 0, hasMore: field & 0x2000 != 0) else {
            return
        }
        readTransport(whole.next, whole.bytes, &reading)
    }

    private mutating func readIPv6(_ packet: [UInt8], _ reading: inout Reading) {
        reading.source = address(packet, 8, .ipv6)
        reading.destination = address(packet, 24, .ipv6)
        var next = packet[6]
        var data = Array(packet.dropFirst(40).prefix(Int(number(packet, 4, 2))))
        while [0, 43, 44, 60].contains(next), data.count >= 8 {
            if next == 44 {
                let field = number(data, 2, 2)
                let rest = Array(data[8...])
                guard let whole = assemble(data[0], rest, isLater: field >= 8, hasMore: field & 1 != 0) else { return }
                next = whole.next
                data = whole.bytes
            } else {
                next = data[0]
                data = Array(data.dropFirst(8 + Int(data[1]) * 8))
            }
        }
        readTransport(next, data, &reading)
    }

    private mutating func assemble(
        _ next: UInt8, _ data: [UInt8], isLater: Bool, hasMore: Bool
    ) -> (next: UInt8, bytes: [UInt8])? {
        if isLater { return held.map { ($0.next, $0.bytes + data) } }
        if !hasMore { return (next, data) }
        held = (next, data)
        return nil
    }

    private func readTransport(_ next: UInt8, _ data: [UInt8], _ reading: inout Reading) {
        guard data.count >= 8 else { return }
        reading.ipProtocol = next
        if next == 6 || next == 17 { reading.ports = (UInt16(number(data, 0, 2)), UInt16(number(data, 2, 2))) }
        guard next == 58, reading.source?.family == .ipv6 else { return }
        reading.icmpv6Type = data[0]
        if data[0] == 136, data.count >= 24 { reading.advertised = address(data, 8, .ipv6) }
    }

    private func number(_ bytes: [UInt8], _ at: Int, _ count: Int) -> UInt64 {
        bytes.dropFirst(at).prefix(count).reduce(0) { $0 << 8 | UInt64($1) }
    }

    private func address(_ bytes: [UInt8], _ at: Int, _ family: AddressFamily) -> IPAddress {
        family == .ipv4
            ? IPAddress(high: number(bytes, at, 4) << 32, low: 0, family: .ipv4)
            : IPAddress(high: number(bytes, at, 8), low: number(bytes, at + 8, 8), family: .ipv6)
    }
}
