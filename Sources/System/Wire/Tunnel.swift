// SPDX-License-Identifier: Apache-2.0

/// GRE with a key (RFC 2784, 2890) around an Ethernet frame.
public enum GRE {
    /// Bytes of the header that Selvage sends: flags, type and key.
    public static let headerLength = 8

    /// Writes the header into the first eight bytes.
    @inlinable
    public static func write(key: UInt32, to bytes: UnsafeMutableRawBufferPointer) {
        bytes.put16(0x2000, at: 0)
        bytes.put16(EtherType.transEtherBridging, at: 2)
        bytes.put32(key, at: 4)
    }

    /// Parses a header: its key and its length in bytes. `nil` unless it has version 0, a key and an Ethernet payload. Checksum
    /// and sequence number are skipped, not verified.
    @inlinable
    public static func parse(_ bytes: RawSpan) -> (key: UInt32, length: Int)? {
        guard bytes.byteCount >= 8 else { return nil }
        let flags = bytes.u16(0)
        // Routing (RFC 1701) and version must be zero. Selvage always sends a key.
        guard flags & 0x4fff == 0, flags & 0x2000 != 0, bytes.u16(2) == EtherType.transEtherBridging else { return nil }
        var at = 4
        if flags & 0x8000 != 0 { at += 4 }
        guard bytes.byteCount >= at + 4 else { return nil }
        let key = bytes.u32(at)
        at += 4
        if flags & 0x1000 != 0 { at += 4 }
        guard bytes.byteCount >= at else { return nil }
        return (key, at)
    }
}

/// Headers of ERSPAN type II, which sends copies of frames to an analyzer (draft-foschiano-erspan): GRE with a sequence number,
/// then ERSPAN's own header.
public enum ERSPAN {
    /// Bytes of both headers.
    public static let headerLength = 16

    /// Writes both headers.
    ///
    /// - Parameters:
    ///   - session: 10 bits.
    ///   - sequence: number of copies sent before this one.
    ///   - frame: the first 16 bytes of the frame; `nil`: it is shorter.
    ///   - isCut: whether the copy is truncated.
    public static func write(
        session: UInt16, sequence: UInt32, frame: UnsafeRawBufferPointer?, isCut: Bool,
        to bytes: UnsafeMutableRawBufferPointer
    ) {
        bytes.put16(0x1000, at: 0)
        bytes.put16(0x88be, at: 2)
        bytes.put32(sequence, at: 4)
        // Version 1, which is type II. VLAN and priority come from the frame's tag; value 3 says that the frame still has it.
        var head: UInt32 = 1 << 28 | UInt32(session & 0x3ff) | (isCut ? 1 << 10 : 0)
        if let frame, frame.count >= 16, frame[12] == 0x81, frame[13] == 0 {
            let tag = UInt32(frame[14]) << 8 | UInt32(frame[15])
            head |= (tag & 0xfff) << 16 | (tag >> 13) << 13 | 3 << 11
        }
        bytes.put32(head, at: 8)
        bytes.put32(0, at: 12)
    }
}

/// VXLAN (RFC 7348).
public enum VXLAN {
    /// Bytes of the header.
    public static let headerLength = 8
    public static let port: UInt16 = 4789

    /// Writes the header into the first eight bytes; `vni` has 24 bits.
    @inlinable
    public static func write(vni: UInt32, to bytes: UnsafeMutableRawBufferPointer) {
        bytes.put32(0x0800_0000, at: 0)
        bytes.put32(vni << 8, at: 4)
    }

    /// Parses a header: the VNI, or `nil` if the header is truncated or its VNI isn't marked valid.
    @inlinable
    public static func parse(_ bytes: RawSpan) -> UInt32? {
        guard bytes.byteCount >= 8, bytes.u8(0) & 0x08 != 0 else { return nil }
        return bytes.u32(4) >> 8
    }
}
