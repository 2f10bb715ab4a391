// SPDX-License-Identifier: Apache-2.0
import Encryption
import Wire

/// Packets at the port of encrypted tunnels, what a host with the key may put into them, and the messages about keys.
func fuzzEncryption(_ bytes: [UInt8]) {
    _ = try? TunnelKeyRequest(reading: bytes)
    _ = try? KeyGrant(reading: bytes)
    for key in (try? HandedKey.decode(bytes)) ?? [] { _ = PacketOpener().add(key) }
    let tunnel = InnerAddresses(local: IPv4Address(bits: 1), remote: IPv4Address(bits: 2))
    let grant = KeyGrant(
        spi: 256, KeyMaterial(Array(0..<36), for: bytes.count % 2 == 0 ? .aes : .chacha),
        address: IPAddress(tunnel.local), port: 1)
    var association = grant.association(for: tunnel.reversed, from: IPAddress(tunnel.remote))
    let sealer = PacketSealer(SendingKey(HandedKey(association, installed: 0)))
    association.id = KeyID(tunnel, isSending: false, spi: grant.spi)
    let opener = PacketOpener()
    _ = opener.add(HandedKey(association, installed: 0))
    let packet = UnsafeMutableRawPointer.allocate(byteCount: bytes.count + PacketSealer.mostOverhead, alignment: 1)
    defer { packet.deallocate() }

    packet.copyMemory(from: bytes, byteCount: bytes.count)
    if let payload = PacketOpener.payload(in: packet, count: bytes.count, of: tunnel) {
        precondition((0...bytes.count - ESP.innerHeadersLength).contains(payload), "a payload beyond its packet")
    }
    precondition(opener.open(packet, count: bytes.count) == nil, "a packet without the key was accepted")

    let payload = packet + PacketSealer.payloadOffset
    payload.copyMemory(from: bytes, byteCount: bytes.count)
    guard let count = sealer.seal(packet, payload: bytes.count, tos: 0) else { return }
    let opened = opener.open(packet, count: count).map {
        Array(UnsafeRawBufferPointer(start: payload, count: $0.payload))
    }
    precondition(opened == bytes, "a refused packet has kept a real one out")
}
