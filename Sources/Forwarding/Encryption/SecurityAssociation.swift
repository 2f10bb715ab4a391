// SPDX-License-Identifier: Apache-2.0
import Wire

/// An encrypted tunnel as one of its ends sees it, by the addresses inside its packets.
package struct InnerAddresses: Hashable, Comparable, Sendable {
    package var local: IPv4Address
    package var remote: IPv4Address

    package init(local: IPv4Address, remote: IPv4Address) {
        self.local = local
        self.remote = remote
    }

    /// The same tunnel at its other end.
    package var reversed: Self { Self(local: remote, remote: local) }

    package static func < (a: Self, b: Self) -> Bool { (a.local.bits, a.remote.bits) < (b.local.bits, b.remote.bits) }
}

/// Names a key on one host. A key serves one direction of one tunnel.
package struct KeyID: Hashable, Sendable {
    package var tunnel: InnerAddresses
    package var isSending: Bool
    /// The number by which packets name the key (RFC 4303 section 2.1). The receiver chooses it.
    package var spi: UInt32

    /// Lower numbers are reserved.
    package static let spis: ClosedRange<UInt32> = 256 ... .max

    package init(_ tunnel: InnerAddresses, isSending: Bool, spi: UInt32) {
        self.tunnel = tunnel
        self.isSending = isSending
        self.spi = spi
    }
}

/// The ciphers of ESP. Their keys, nonces and packets have the same layout. The receiver chooses one for each key.
package enum Cipher: UInt8, Sendable, CaseIterable {
    /// AES-256-GCM (RFC 4106).
    case aes = 1
    /// ChaCha20-Poly1305 (RFC 7634).
    case chacha = 2
}

/// A key of 256 bits and the salt of its nonces (RFC 4106 section 8.1). It never shows in text.
package struct KeyMaterial: Sendable, CustomStringConvertible, CustomReflectable {
    package static let length = 36
    package let bytes: [UInt8]
    package let cipher: Cipher

    package init(_ bytes: [UInt8], for cipher: Cipher) {
        precondition(bytes.count == Self.length, "a key and its salt have 36 bytes")
        self.bytes = bytes
        self.cipher = cipher
    }

    package var description: String { "(a key)" }
    package var customMirror: Mirror { Mirror(self, children: []) }
}

/// A key, and the outer addresses of its packets.
package struct SecurityAssociation: Sendable {
    package var id: KeyID
    package var material: KeyMaterial
    /// An address on an interface of this host.
    package var local: IPAddress
    /// The destination of packets. Receivers accept any source, because NAT may change it.
    package var remote: IPAddress
    package var remotePort: UInt16

    package init(_ id: KeyID, _ material: KeyMaterial, local: IPAddress, remote: IPAddress, remotePort: UInt16) {
        self.id = id
        self.material = material
        self.local = local
        self.remote = remote
        self.remotePort = remotePort
    }
}

/// A key in an engine.
package struct InstalledKey: Sendable {
    package var id: KeyID
    /// For a receiving key: whether an authentic packet has arrived.
    package var isUsed: Bool
    /// Nanoseconds since it was installed, which an earlier run may have done.
    package var age: UInt64

    package init(_ id: KeyID, isUsed: Bool, age: UInt64) {
        self.id = id
        self.isUsed = isUsed
        self.age = age
    }
}

/// The keys of an engine. They may outlive the node, and other programs may remove them. Methods block.
package protocol KeyTable: Sendable {
    /// The cipher for new receiving keys.
    var receivingCipher: Cipher { get }

    /// A sending key replaces that of its tunnel at once. It numbers packets from 1, so it must never be installed twice.
    func install(_ association: SecurityAssociation) throws
    func remove(_ id: KeyID) throws
    func installedKeys() throws -> [InstalledKey]
}
