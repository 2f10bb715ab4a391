// SPDX-License-Identifier: Apache-2.0

/// A key that consists of names. Each change of an object looks up such keys dozens of times, so a `Hasher` gets one number in
/// place of the texts.
protocol NameKey: Hashable {
    func add(to hash: inout NameHash)
}

extension NameKey {
    @inline(__always)
    var nameHash: Int {
        var hash = NameHash(seed: 0)
        add(to: &hash)
        return hash.value
    }
}

/// Hashes names by folded multiplication. Tenants choose names, so the hash depends on a secret of the process.
struct NameHash {
    private static let secrets = (UInt64(truncatingIfNeeded: 0.hashValue), UInt64(truncatingIfNeeded: 1.hashValue))
    private let secrets = NameHash.secrets
    private var state: UInt64

    init(seed: Int) { state = UInt64(truncatingIfNeeded: seed) }

    mutating func add(_ first: UInt64, _ second: UInt64) {
        let product = (first ^ state ^ secrets.0).multipliedFullWidth(by: second ^ secrets.1)
        state = product.high ^ product.low
    }

    /// Names that are the same by ``isSameName(_:_:)`` have the same hash.
    mutating func add(_ name: String) {
        var (name, hash) = (name, self)
        let isASCII = name.withUTF8 { hash.addASCII(UnsafeRawBufferPointer($0)) }
        if isASCII { self = hash } else { add(UInt64(truncatingIfNeeded: name.hashValue), 0) }
    }

    /// Returns whether the bytes are ASCII.
    @inline(__always)
    private mutating func addASCII(_ bytes: UnsafeRawBufferPointer) -> Bool {
        var (at, all, last) = (0, UInt64(0), UInt64(0))
        while at + 8 < bytes.count {
            let word = bytes.loadUnaligned(fromByteOffset: at, as: UInt64.self)
            add(word, 0)
            (at, all) = (at + 8, all | word)
        }
        if bytes.count >= 8 {
            last = bytes.loadUnaligned(fromByteOffset: bytes.count - 8, as: UInt64.self)
        } else {
            for byte in bytes { last = last << 8 | UInt64(byte) }
        }
        add(last, UInt64(bytes.count))
        return (all | last) & 0x8080_8080_8080_8080 == 0
    }

    var value: Int {
        let product = state.multipliedFullWidth(by: 0x9e37_79b9_7f4a_7c15)
        return Int(truncatingIfNeeded: product.high ^ product.low)
    }
}

/// Equality, except that no other text equals an ASCII one. By the rules of Unicode, the Kelvin sign would be a `K`.
@inline(__always)
func isSameName(_ a: String, _ b: String) -> Bool { a == b && a.utf8.count == b.utf8.count }

/// A single name as the key of a tree.
struct Name: NameKey, Sendable {
    let text: String

    init(_ text: String) { self.text = text }

    static func == (a: Name, b: Name) -> Bool { isSameName(a.text, b.text) }
    func add(to hash: inout NameHash) { hash.add(text) }
    func hash(into hasher: inout Hasher) { hasher.combine(nameHash) }
}
