// SPDX-License-Identifier: Apache-2.0

/// The records of a ``Fabric``, read where they are. Valid while that fabric exists.
///
/// An array hands out copies. A port's record has over 100 bytes, of which each step of a simulation reads a few.
@usableFromInline
package struct RecordTable<Record: Sendable> {
    @usableFromInline let all: UnsafeBufferPointer<Record>

    /// The array must stay alive and unchanged, so that its elements stay in place.
    init(_ records: [Record]) { all = records.withUnsafeBufferPointer { $0 } }

    @inlinable @inline(__always)
    package subscript(_ index: Int) -> InPlace<Record> {
        // Indices come from the same fabric, never from packets. This is the check that an array makes.
        guard UInt(bitPattern: index) < UInt(bitPattern: all.count) else { preconditionFailure("no such record") }
        return InPlace(all.baseAddress.unsafelyUnwrapped + index)
    }
}

/// A record of a ``RecordTable``.
@dynamicMemberLookup
@usableFromInline
package struct InPlace<Record: Sendable> {
    @usableFromInline let pointer: UnsafePointer<Record>

    @inlinable @inline(__always) init(_ pointer: UnsafePointer<Record>) { self.pointer = pointer }

    @inlinable @inline(__always) package var record: Record { pointer.pointee }

    @inlinable @inline(__always)
    package subscript<Field>(dynamicMember path: KeyPath<Record, Field>) -> Field { pointer.pointee[keyPath: path] }
}
