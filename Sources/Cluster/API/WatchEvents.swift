// SPDX-License-Identifier: Apache-2.0
import Answers
import Endpoints
import Fields
import HTTP
import NIOCore
import Store
import Synchronization
import Topology

/// The server-sent events of recent revisions. Each is encoded once for all watchers that may see the same.
final class WatchEvents: Sendable {
    /// The changes that a watcher gets.
    struct Filter: Hashable {
        var kind: ObjectKind?
        var tenant: String?
        var seesSecrets: Bool
        /// Callers have the names and addresses of operators and nodes, which tenants don't get.
        var seesCallers: Bool
    }

    private struct Key: Hashable {
        var revision: UInt64
        var filter: Filter
    }

    private struct Cache {
        var events: [Key: ByteBuffer] = [:]
        /// Memory that `events` takes.
        var bytes = 0
        var watchers = 0
    }

    private let cache = Mutex(Cache())
    private static let mostBytes = 32 << 20

    /// Events are kept only while there are watchers.
    func add(watchers: Int) {
        cache.withLock {
            $0.watchers += watchers
            if $0.watchers == 0 { $0 = Cache() }
        }
    }

    func events(of entry: HistoryEntry, _ filter: Filter) -> ByteBuffer {
        let key = Key(revision: entry.revision, filter: filter)
        return cache.withLock { cache in
            if let events = cache.events[key] { return events }
            if cache.bytes > Self.mostBytes || cache.events.count > 4096 { cache = Cache(watchers: cache.watchers) }
            let events = Self.encode(entry, filter)
            cache.events[key] = events
            cache.bytes += events.capacity
            return events
        }
    }

    private static func encode(_ entry: HistoryEntry, _ filter: Filter) -> ByteBuffer {
        let reader = Caller(.other(""), role: filter.seesSecrets ? .operator : .viewer)
        let time = rfc3339(entry.time)
        var out = ByteBuffer()
        for change in entry.changes {
            let (key, object) = (change.key, change.object)
            guard filter.kind == nil || key.kind == filter.kind, filter.tenant == nil || key.tenant == filter.tenant
            else { continue }
            let action = object == nil ? "delete" : "put"
            var data: Value = ["action": .string(action), "kind": .string(key.kind.name), "name": .string(key.name)]
            data["time"] = .string(time)
            data["caller"] = filter.seesCallers ? entry.caller.map { .string($0) } : nil
            data["object"] = object.map { reader.json($0, .init(created: change.created, modified: entry.revision)) }
            out.writeImmutableBuffer(event(action, entry.revision, data))
        }
        return out
    }

    static func event(_ name: String, _ revision: UInt64, _ data: Value = [:]) -> ByteBuffer {
        var data = data
        data["revision"] = .integer(Int(revision))
        return ByteBuffer(
            string: "event: \(name)\nid: \(revision)\ndata: \(String(decoding: data.json, as: UTF8.self))\n\n")
    }
}
