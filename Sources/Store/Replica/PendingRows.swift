// SPDX-License-Identifier: Apache-2.0

/// Changes of the state's rows that its database lacks.
struct PendingRows {
    /// `nil`: the row is to be deleted.
    private(set) var rows: [RowKey: [UInt8]?] = [:]
    /// Clients whose session is to be written afresh, with its answers. Most answers are dropped within milliseconds, and never
    /// reach the database.
    private(set) var sessions: Set<UInt64> = []
    /// The client that was added to ``sessions`` last. Most entries have the same one as the entry before.
    private var lastSession: UInt64 = 0

    mutating func note(_ applied: Applied) {
        for row in applied.rows { rows.updateValue(row.bytes, forKey: row.key) }
        if let client = applied.session?.client, client != 0, client != lastSession {
            sessions.insert(client)
            lastSession = client
        }
        if let client = applied.droppedSession { sessions.insert(client) }
    }

    mutating func removeAll() {
        rows.removeAll(keepingCapacity: true)
        sessions.removeAll(keepingCapacity: true)
        lastSession = 0
    }
}
