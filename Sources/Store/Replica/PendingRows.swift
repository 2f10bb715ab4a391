// SPDX-License-Identifier: Apache-2.0

/// Changes of the state's rows that its database lacks.
struct PendingRows {
    /// `nil`: the row is to be deleted.
    private(set) var rows: [RowKey: [UInt8]?] = [:]
    /// Whether the database may have an answer that is to be written, too.
    private var replacesAnswers = false

    /// Answers never change, and most are forgotten within milliseconds. The database needn't hear of those.
    mutating func note(_ row: Applied.Row) {
        guard case .answer = row.key else { return rows[row.key] = .some(row.bytes) }
        if row.bytes == nil, !replacesAnswers, rows.removeValue(forKey: row.key) != nil { return }
        if rows.updateValue(row.bytes, forKey: row.key) != nil { replacesAnswers = true }
    }

    mutating func removeAll() {
        rows.removeAll(keepingCapacity: true)
        replacesAnswers = false
    }
}
