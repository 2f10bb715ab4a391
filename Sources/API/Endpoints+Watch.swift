// SPDX-License-Identifier: Apache-2.0
import Fields
import FoundationEssentials
import NIOCore
import Store
import Topology

/// Watches changes as server-sent events. An event's id is a revision: the client has received every change up to it, and
/// resumes after it when it reconnects. If a revision has several changes, only the last event has its id. The others have
/// the id of the revision before.
extension ChangeEndpoints {
    /// Payload of a `put` or `delete` event.
    private struct Change: Encodable {
        var action: String
        var kind: String
        var name: String
        var revision: UInt64
        var object: Value?
    }

    var watch: Endpoint {
        Endpoint(
            method: .get, path: "/v1/watch", id: "watch", tag: "changes",
            summary: "Watch changes from now on, or after a revision, as server-sent events.", access: .known,
            parameters: [
                .query("revision", .integer(0...Int.max), "Start after this revision. Default: now."),
                .lastEventID,
                .query("kind", .string(values: ObjectKind.all.map(\.name)), "Only objects of this kind."),
                .query("tenant", .string(), "Only objects of this tenant."),
                .query("seconds", .integer(0...86_400), "End after this time. Default: never."),
            ],
            answers: [
                .init(
                    status: 200,
                    text:
                        "Events: `put` and `delete` for each change; `progress` when all changes up to a revision were sent; `compacted` when changes after the requested revision are no longer available: read everything again. The id of an event is its revision: send it as `revision` to resume after it. Clients of server-sent events send it as `Last-Event-ID` automatically: they get the changes of that revision again, as some may not have arrived.",
                    type: "text/event-stream", schema: .string())
            ], problems: [503]
        ) { [node] call in
            let tenant = call.query["tenant"]
            if case .tenant(let own)? = call.caller.role, tenant != own {
                throw APIError(
                    403, "forbidden", "Permission denied",
                    "\(call.caller.name) sees tenant \(own) only: add tenant=\(own)")
            }
            let wanted = call.query["kind"].flatMap(ObjectKind.named)
            // A client that reconnects automatically repeats its original query, so `Last-Event-ID` takes precedence over `revision`.
            let start =
                try call.lastEvent.map { ChangeEndpoints.resume($0, node.replica) }
                ?? call.number("revision", 0...Int.max).map(UInt64.init)
            let seconds = try call.number("seconds", 0...86_400)
            return Reply(
                status: 200, type: "text/event-stream",
                body: .stream { send in
                    try await ChangeEndpoints.follow(
                        node.replica, caller: call.caller, after: start, seconds: seconds,
                        isStillKnown: call.isStillKnown,
                        isWanted: { key in
                            (wanted == nil || key.kind == wanted) && (tenant == nil || key.tenant == tenant)
                        }, send)
                })
        }
    }

    /// The revision after which a reconnecting client resumes. All changes of one transaction have the same id, and some may be lost.
    private static func resume(_ last: UInt64, _ replica: Replica) -> UInt64 {
        guard last > 0, case .changes = replica.history.changes(after: last - 1) else { return last }
        return last - 1
    }

    private static func follow(
        _ replica: Replica, caller: Caller, after start: UInt64?, seconds: Int?, isStillKnown: @Sendable () -> Bool,
        isWanted: @Sendable (ObjectKey) -> Bool,
        _ send: @Sendable (ByteBuffer) async throws -> Void
    ) async throws {
        let deadline = seconds.map { ContinuousClock.now + .seconds($0) }
        let news = replica.history.news()
        // Send a heartbeat, or proxies may close the silent connection.
        let clock = AsyncStream<Void> { continuation in
            let task = Task {
                while !Task.isCancelled {
                    try? await Task.sleep(for: .seconds(min(10, max(1, seconds ?? 10))))
                    continuation.yield()
                }
            }
            continuation.onTermination = { _ in task.cancel() }
        }
        var revision = start ?? replica.state.topology.revision
        try await send(event("progress", id: revision, #"{"revision":\#(revision)}"#))
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        for await isNews in merge(news, clock) {
            guard isStillKnown() else { return }
            // Check on heartbeats too: change notifications may be dropped while the client doesn't read.
            switch replica.history.changes(after: revision) {
            case .compacted(let until):
                // Send the new id, or a client that reconnects automatically would request the same missing changes forever.
                try await send(event("compacted", id: until, #"{"revision":\#(until)}"#))
                return
            case .changes(let entries):
                var events = ByteBuffer()
                for entry in entries {
                    let changes = entry.changes.filter { isWanted($0.key) }
                    for (key, object) in changes {
                        let change = Change(
                            action: object == nil ? "delete" : "put", kind: key.kind.name, name: key.name,
                            revision: entry.revision,
                            object: object.map {
                                caller.json($0, .init(created: 0, modified: entry.revision))
                            })
                        let data = String(decoding: try encoder.encode(change), as: UTF8.self)
                        events.writeImmutableBuffer(event(change.action, id: entry.revision, data))
                    }
                    revision = entry.revision
                }
                if events.readableBytes > 0 { try await send(events) }
            }
            if !isNews {
                try await send(event("progress", id: revision, #"{"revision":\#(revision)}"#))
            }
            if let deadline, ContinuousClock.now >= deadline { return }
        }
    }

    private static func event(_ name: String, id: UInt64, _ data: String) -> ByteBuffer {
        ByteBuffer(string: "event: \(name)\nid: \(id)\ndata: \(data)\n\n")
    }

    /// Merges two streams. Yields true for `news` and false for `clock`.
    private static func merge(_ news: AsyncStream<Void>, _ clock: AsyncStream<Void>) -> AsyncStream<Bool> {
        AsyncStream(bufferingPolicy: .bufferingNewest(2)) { continuation in
            // Check once at the start: there may be changes already.
            continuation.yield(true)
            let one = Task { for await _ in news { continuation.yield(true) } }
            let other = Task { for await _ in clock { continuation.yield(false) } }
            continuation.onTermination = { _ in
                one.cancel()
                other.cancel()
            }
        }
    }
}
