// SPDX-License-Identifier: Apache-2.0

/// A fabric's port records. They are paged, because a copy of 100,000 of them would take most of a change's time.
package struct PortRecords: Sendable, RandomAccessCollection {
    private var pages = PlainPages<PortRecord>()

    package var startIndex: Int { 0 }
    package var endIndex: Int { pages.count }

    package internal(set) subscript(_ index: Int) -> PortRecord {
        get { pages[index] }
        set { pages[index] = newValue }
    }

    mutating func append(_ record: PortRecord) { pages.append(record) }

    var table: PagedRecordTable<PortRecord> { PagedRecordTable(pages) }
}

/// Like ``RecordTable``, for records in pages.
@usableFromInline
package struct PagedRecordTable<Record: Sendable> {
    @usableFromInline let pages: UnsafeBufferPointer<UnsafeMutablePointer<Record>>

    /// The records must stay alive and unchanged.
    init(_ records: PlainPages<Record>) {
        precondition(PlainPages<Record>.pageSize == 1 << 8)
        pages = records.bases.withUnsafeBufferPointer { $0 }
    }

    @inlinable @inline(__always)
    package subscript(_ index: Int) -> InPlace<Record> {
        // Indices come from the same fabric, never from packets.
        guard UInt(bitPattern: index >> 8) < UInt(bitPattern: pages.count) else {
            preconditionFailure("no such record")
        }
        return InPlace(pages[index >> 8] + (index & 0xff))
    }
}
