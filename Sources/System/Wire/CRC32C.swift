// SPDX-License-Identifier: Apache-2.0

/// The Castagnoli CRC (RFC 3720 appendix B.4), computed with tables, four bytes at a time.
public struct CRC32C: Sendable {
    /// At `256 * n + byte`: the CRC of a byte that n zeros follow.
    private static let table: [UInt32] = (0..<1024).map { (index: UInt32) in
        let (zeros, byte) = index.quotientAndRemainder(dividingBy: 256)
        var crc = byte
        for _ in 0..<8 * (zeros + 1) { crc = crc & 1 == 1 ? crc >> 1 ^ 0x82f6_3b78 : crc >> 1 }
        return crc
    }
    private var state: UInt32

    /// Continues from the value of an earlier sum; 0 starts a new one.
    public init(after value: UInt32 = 0) { state = ~value }

    /// Adds bytes. Not generic: other modules would run it unspecialized, which takes ten times as long.
    public mutating func add(_ bytes: UnsafeRawBufferPointer) {
        var (state, at) = (state, 0)
        CRC32C.table.withUnsafeBufferPointer { table in
            while at + 4 <= bytes.count {
                let word = state ^ UInt32(littleEndian: bytes.loadUnaligned(fromByteOffset: at, as: UInt32.self))
                func share(_ byte: Int) -> UInt32 {
                    table[256 * (3 - byte) + Int(UInt8(truncatingIfNeeded: word >> (8 * byte)))]
                }
                state = share(0) ^ share(1) ^ share(2) ^ share(3)
                at += 4
            }
            for byte in bytes[at...] { state = state >> 8 ^ table[Int(UInt8(truncatingIfNeeded: state) ^ byte)] }
        }
        self.state = state
    }

    package mutating func add(_ bytes: [UInt8]) { bytes.withUnsafeBytes { add($0) } }

    /// Adds a number, its lowest byte first.
    package mutating func add(_ number: UInt64) { withUnsafeBytes(of: number.littleEndian) { add($0) } }

    package mutating func add(_ byte: UInt8) { withUnsafeBytes(of: byte) { add($0) } }

    public var value: UInt32 { ~state }
}
