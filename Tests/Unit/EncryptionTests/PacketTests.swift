// SPDX-License-Identifier: Apache-2.0
import Encryption
import Testing
import Wire

@Suite struct PacketTests {
    private static let tunnel = InnerAddresses(
        local: IPv4Address(bits: 0xc000_0201), remote: IPv4Address(bits: 0xc000_0202))
    private static let grant = KeyGrant(
        spi: 4660, KeyMaterial(Array(0..<36), for: .aes), address: IPAddress(tunnel.remote), port: 7422)

    private func sealer(_ cipher: Cipher = .aes, next: UInt64 = 1, tunnel: InnerAddresses = tunnel) -> PacketSealer {
        var association = Self.grant.association(for: tunnel, from: IPAddress(tunnel.local))
        association.material = KeyMaterial(association.material.bytes, for: cipher)
        return PacketSealer(SendingKey(HandedKey(association, nextSequence: next, installed: 0)))
    }

    private func opener(_ cipher: Cipher = .aes, next: UInt64 = 1) -> PacketOpener {
        var key = sealer(cipher, next: next, tunnel: Self.tunnel.reversed).key.state
        key.association.id.isSending = false
        let opener = PacketOpener()
        #expect(opener.add(key) && !opener.add(key))
        return opener
    }

    private func seal(_ payload: [UInt8] = [7, 8, 9], by sealer: PacketSealer) -> [UInt8] {
        var packet = [UInt8](repeating: 0xff, count: PacketSealer.mostOverhead)
        packet.insert(contentsOf: payload, at: PacketSealer.payloadOffset)
        let count = sealer.seal(&packet, payload: payload.count, tos: 0xb8)
        return Array(packet.prefix(count ?? 0))
    }

    private func open(_ packet: [UInt8], by opener: PacketOpener) -> [UInt8]? {
        var copy = packet
        return opener.open(&copy, count: packet.count).map {
            Array(copy[PacketSealer.payloadOffset...].prefix($0.payload))
        }
    }

    private func bytes(_ text: String) -> [UInt8] {
        stride(from: 0, to: text.count, by: 2).compactMap { UInt8(text.dropFirst($0).prefix(2), radix: 16) }
    }

    /// The packets were computed from RFC 4106 with another program. The second has an IV that isn't its number.
    @Test func `packets are those of the RFC, whatever IV the sender chooses`() {
        let counted =
            "00001234000000050000000100000005af823b62f2c050df395ccfb7c1f53ad0c399"
            + "77a9601b2617992a631683690749a059d259eac1ebbc0906415a9790eeb4cb444b35"
        let other =
            "0000123400000005776861746576657294bd299264a1e4b1f8d45d20c04841c354b4"
            + "6842e825bc1f380874fe4bcbef86616c5156934758bef44b1ccb036b5d3196490817"
        #expect(seal(by: sealer(next: 1 << 32 + 5)) == bytes(counted))
        #expect(open(bytes(other), by: opener(next: 1 << 32)) == [7, 8, 9])
    }

    @Test(arguments: 1280...1283) func `the largest payload fits, and one byte more doesn't`(_ room: Int) {
        let payload = [UInt8](repeating: 1, count: ESP.room(in: room))
        #expect(seal(payload, by: sealer()).count <= room && seal(payload + [1], by: sealer()).count > room)
    }

    @Test func `each packet is accepted once, in any order, across the end of 32 bits`() {
        let sealer = sealer(next: 1 << 32 - 50)
        let opener = opener(next: 1 << 32 - 50)
        let packets = (0..<100).map { seal(Array(0..<$0), by: sealer) }
        for index in (0..<100).map({ $0 * 37 % 100 }) { #expect(open(packets[index], by: opener)?.count == index) }
        #expect(packets.allSatisfy { open($0, by: opener) == nil } && opener.replayed == 100)
    }

    @Test(arguments: Cipher.allCases) func `no changed bit and no cut passes, or keeps the real packet out`(
        _ cipher: Cipher
    ) {
        let opener = opener(cipher)
        let packet = seal(by: sealer(cipher))
        for bit in 0..<8 * packet.count {
            var altered = packet
            altered[bit / 8] ^= 1 << (bit % 8)
            #expect(open(altered, by: opener) == nil && open(Array(packet.prefix(bit / 8)), by: opener) == nil)
        }
        #expect(opener.refused + opener.replayed == 16 * packet.count && open(packet, by: opener) != nil)
    }

    @Test func `a host can't send as another with its own key`() {
        let foreign = InnerAddresses(local: IPv4Address(bits: 0xc000_0203), remote: Self.tunnel.remote)
        #expect(open(seal(by: sealer(tunnel: foreign)), by: opener()) == nil)
    }

    @Test func `threads and successors go on with the same numbers and window`() throws {
        let first = sealer()
        let old = opener()
        let packets = [seal(by: first), seal(by: PacketSealer(first.key))]
        #expect(packets.allSatisfy { open($0, by: old) != nil })
        let legacy = HandedKey.encode([first.key.state] + old.state)
        #expect(throws: MalformedBytes.self) { try HandedKey.decode(legacy.dropLast()) }
        let keys = try HandedKey.decode(legacy)
        let new = PacketOpener()
        #expect(new.add(keys[1]) && packets.allSatisfy { open($0, by: new) == nil })
        #expect(open(seal(by: PacketSealer(SendingKey(keys[0]))), by: new) != nil)
    }

    @Test func `a key doesn't show in text`() {
        var text = "\(Self.grant) \(String(reflecting: Self.grant))"
        dump(Self.grant.material, to: &text)
        #expect(!text.contains("35"))
    }
}
