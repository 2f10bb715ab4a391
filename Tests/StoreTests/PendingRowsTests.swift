// SPDX-License-Identifier: Apache-2.0
import Testing

@testable import Store

@Suite struct PendingRowsTests {
    private let key = RowKey.answer(7, 1)

    private func pending(_ changes: [UInt8]?...) -> [RowKey: [UInt8]?] {
        var pending = PendingRows()
        for bytes in changes { pending.note(Applied.Row(key, bytes)) }
        return pending.rows
    }

    @Test func `an answer that is forgotten before it is written leaves nothing to do`() {
        #expect(pending([1]) == [key: [1]])
        #expect(pending([1], nil).isEmpty)
    }

    @Test func `an answer that the database has is deleted, even if it came again meanwhile`() {
        #expect(pending(nil) == [key: nil])
        #expect(pending(nil, [1], nil) == [key: nil])
    }
}
