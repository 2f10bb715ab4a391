// SPDX-License-Identifier: Apache-2.0
import FlowTables
import Wire

/// Fragments in translators. Later fragments have no ports, so they are translated like the first one of their packet, which the
/// identification names.
extension Simulator {
    /// Looks up the connection of a later fragment by the packet's first one. Returns false if that hasn't arrived yet: the
    /// fragment may wait for it.
    mutating func lookUpFragment(_ place: FilterContext, _ packet: borrowing SimulatedPacket) -> Bool {
        verdict.isCacheable = false
        current.translating.isLookedUp = true
        guard let name = fragmentName(packet) else { return false }
        guard let tuple = state.fragment(name, zone: place.device) else {
            verdict.missed.append(.fragment(name, zone: place.device))
            return false
        }
        current.translating.tuple = tuple
        current.translating.match = knownTranslation(tuple, zone: place.device)
        return current.translating.match != nil
    }

    mutating func fragmentName(_ packet: borrowing SimulatedPacket) -> FragmentName? {
        let network = Int(layout.network)
        let bytes = packet.bytes
        guard layout.networkLength > 0, bytes.byteCount >= network + 20 else { return nil }
        let id: UInt32
        if key.etherType == EtherType.ipv4 {
            id = bytes.number(at: network + 4, bytes: 2)
        } else {
            guard let header = Self.fragmentHeader(bytes, network) else { return nil }
            id = bytes.number(at: header + 4, bytes: 4)
        }
        return FragmentName(source: key.ipSource, destination: key.ipDestination, ipProtocol: key.ipProtocol, id: id)
    }

    /// Reads the protocol of a later IPv6 fragment. The kernel's flow keys have that of the fragment header (44) instead.
    mutating func readFragmentProtocol(_ packet: borrowing SimulatedPacket) {
        current.hidesProtocol = true
        guard layout.networkLength > 0, packet.bytes.byteCount >= Int(layout.network) + 40,
            let header = Self.fragmentHeader(packet.bytes, Int(layout.network))
        else { return }
        key.ipProtocol = UInt8(truncatingIfNeeded: packet.bytes.number(at: header, bytes: 1))
    }

    /// Offset of the fragment header in an IPv6 packet (RFC 8200 section 4.5).
    private static func fragmentHeader(_ bytes: RawSpan, _ network: Int) -> Int? {
        guard bytes.byteCount >= network + 40 else { return nil }
        var at = network + 40
        var next = UInt8(truncatingIfNeeded: bytes.number(at: network + 6, bytes: 1))
        while at + 8 <= bytes.byteCount {
            switch next {
            case IPProtocol.fragment: return at
            // Hop-by-hop, routing and destination options.
            case 0, 43, 60:
                next = UInt8(truncatingIfNeeded: bytes.number(at: at, bytes: 1))
                at += (Int(bytes.number(at: at + 1, bytes: 1)) + 1) * 8
            default: return nil
            }
        }
        return nil
    }
}

extension RawSpan {
    /// A number in network byte order, of four bytes at most.
    fileprivate func number(at offset: Int, bytes: Int) -> UInt32 {
        var value: UInt32 = 0
        for place in 0..<bytes {
            value = value << 8 | UInt32(unsafeLoad(fromByteOffset: offset + place, as: UInt8.self))
        }
        return value
    }
}
