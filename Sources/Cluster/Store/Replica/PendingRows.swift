// SPDX-License-Identifier: Apache-2.0
import Topology

/// The rows of the state that its database lacks, or has in an older form.
struct PendingRows {
    private(set) var objects: Set<ObjectKey> = []
    private(set) var others: Set<RowKey> = []
    /// Clients whose session is to be written afresh, with its answers. Most answers are dropped within milliseconds, and never
    /// reach the database.
    private(set) var sessions: Set<UInt64> = []
    /// The client that was added to ``sessions`` last. Most entries have the same one as the entry before.
    private var lastSession: UInt64 = 0

    mutating func note(_ applied: Applied) {
        for change in applied.objects { objects.insert(change.key) }
        for key in applied.rows { others.insert(key) }
        if let client = applied.session?.client, client != 0, client != lastSession {
            sessions.insert(client)
            lastSession = client
        }
        if let client = applied.droppedSession { sessions.insert(client) }
    }
}
