// SPDX-License-Identifier: Apache-2.0
import Wire

/// A sender's request for a new key. It goes over the nodes' TLS connection, which authenticates both and hides the answer.
package struct TunnelKeyRequest: Sendable, Equatable {
    /// As the sender sees it.
    package var tunnel: InnerAddresses
    /// The key that the sender uses until the answer arrives; 0 if it has none.
    package var sending: UInt32
    /// The keys for the other direction that the sender has granted since its start, and still has.
    package var granted: [UInt32]

    package var bytes: [UInt8] {
        var out = ByteWriter()
        out.tunnel(tunnel)
        out.number(sending)
        out.list(granted) { $0.number($1) }
        return out.bytes
    }
}

extension TunnelKeyRequest {
    package init(reading bytes: [UInt8]) throws(MalformedBytes) {
        var reader = ByteReader(bytes)
        tunnel = try reader.tunnel()
        sending = try reader.number()
        granted = try reader.list { reader throws(MalformedBytes) in try reader.number(UInt32.self) }
    }
}

/// The answer to a ``TunnelKeyRequest``: a key that the receiver has installed, and where to send its packets.
package struct KeyGrant: Sendable {
    package var spi: UInt32
    package var material: KeyMaterial
    package var address: IPAddress
    package var port: UInt16

    package init(spi: UInt32, _ material: KeyMaterial, address: IPAddress, port: UInt16) {
        self.spi = spi
        self.material = material
        self.address = address
        self.port = port
    }

    package init(reading bytes: [UInt8]) throws(MalformedBytes) {
        var reader = ByteReader(bytes)
        spi = try reader.number()
        guard let cipher = Cipher(rawValue: try reader.number()) else {
            throw MalformedBytes("an unknown cipher from a newer version")
        }
        material = KeyMaterial(try reader.raw(KeyMaterial.length), for: cipher)
        address = try reader.outerAddress()
        port = try reader.number()
        guard KeyID.spis.contains(spi), port != 0 else { throw MalformedBytes("a key with a reserved number or port") }
    }

    package var bytes: [UInt8] {
        var out = ByteWriter()
        out.number(spi)
        out.number(material.cipher.rawValue)
        out.raw(material.bytes)
        out.text(address.description)
        out.number(port)
        return out.bytes
    }

    /// The sender's association.
    package func association(for tunnel: InnerAddresses, from local: IPAddress) -> SecurityAssociation {
        SecurityAssociation(
            KeyID(tunnel, isSending: true, spi: spi), material, local: local, remote: address, remotePort: port)
    }
}

/// A key that a process passes to its successor, after it has handled its last packet.
package struct HandedKey: Sendable {
    package var association: SecurityAssociation
    /// All lower sequence numbers count as used.
    package var nextSequence: UInt64
    /// Monotonic nanoseconds.
    package var installed: UInt64

    package init(_ association: SecurityAssociation, nextSequence: UInt64 = 1, installed: UInt64) {
        self.association = association
        self.nextSequence = nextSequence
        self.installed = installed
    }

    package static func encode(_ keys: [HandedKey]) -> [UInt8] {
        var out = ByteWriter()
        out.list(keys) { out, key in
            let own = key.association
            out.data(KeyGrant(spi: own.id.spi, own.material, address: own.remote, port: own.remotePort).bytes)
            out.tunnel(own.id.tunnel)
            out.text(own.local.description)
            out.flag(own.id.isSending)
            out.number(key.nextSequence)
            out.number(key.installed)
        }
        return out.bytes
    }

    package static func decode(_ bytes: [UInt8]) throws(MalformedBytes) -> [HandedKey] {
        var reader = ByteReader(bytes)
        let keys = try reader.list { reader throws(MalformedBytes) in
            let grant = try KeyGrant(reading: try reader.data())
            var association = grant.association(for: try reader.tunnel(), from: try reader.outerAddress())
            association.id.isSending = try reader.flag()
            return HandedKey(association, nextSequence: try reader.number(), installed: try reader.number())
        }
        try reader.finish()
        return keys
    }
}

extension ByteWriter {
    fileprivate mutating func tunnel(_ tunnel: InnerAddresses) {
        number(tunnel.local.bits)
        number(tunnel.remote.bits)
    }
}

extension ByteReader {
    fileprivate mutating func tunnel() throws(MalformedBytes) -> InnerAddresses {
        InnerAddresses(local: IPv4Address(bits: try number()), remote: IPv4Address(bits: try number()))
    }

    fileprivate mutating func outerAddress() throws(MalformedBytes) -> IPAddress {
        guard let address = IPAddress(try text()) else { throw MalformedBytes("an invalid address") }
        return address
    }
}
