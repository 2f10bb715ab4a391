// SPDX-License-Identifier: Apache-2.0
import Consensus
import Endpoints
import Fields
import HTTP
import NIOCore
import Store
import Topology

/// Watches changes as server-sent events. All events of a revision have it as their id.
extension ChangeEndpoints {
    /// Bytes of one write at most, so that encrypting it fits into a turn of ``StreamPacer``.
    private static let sliceBytes = 128 << 10

    var watch: Endpoint {
        Endpoint(
            method: .get, path: "/v1/watch", id: "watch", tag: "changes",
            summary: "Watch changes from now on, or after a revision, as server-sent events.", access: .known,
            parameters: [
                .query("revision", .integer(0...Int.max), "Start after this revision. Default: now."),
                .lastEventID,
                .query("kind", .string(values: ObjectKind.all.map(\.name)), "Only objects of this kind."),
                .query("tenant", .string(), "Only objects of this tenant."),
                .query("seconds", .integer(0...86_400), "Stop after this time. Default: never."),
            ],
            answers: [
                .init(
                    status: 200,
                    text:
                        """
                        Events: `put` and `delete` for each change, with its `time` and, except for tenants, its \
                        `caller`; `unauthorized` when the key or certificate is no longer valid, which closes the \
                        stream; `progress` when all changes up to a revision were sent; `compacted` when changes after \
                        the requested revision are no longer available: read everything again. The id of an event is \
                        its revision: send it as `revision` to resume after it. Clients of server-sent events send it \
                        as `Last-Event-ID` automatically: they get the changes of that revision again, as some may not \
                        have arrived.
                        """,
                    type: "text/event-stream", schema: .string())
            ], problems: [503], effort: .endless
        ) { [self] call in
            let filter = WatchEvents.Filter(
                kind: call.query["kind"].flatMap(ObjectKind.named), tenant: try call.tenant,
                seesSecrets: call.caller.seesSecrets, seesCallers: call.caller.tenant == nil)
            // A client that reconnects automatically repeats its original query, so `Last-Event-ID` takes precedence over `revision`.
            let start =
                try call.lastEvent.map { ChangeEndpoints.resume($0, node.replica) }
                ?? call.number("revision", 0...Int.max).map(UInt64.init)
            let seconds = try call.number("seconds", 0...86_400)
            return Reply(
                status: 200, type: "text/event-stream",
                body: .stream { send in
                    try await follow(filter, after: start, seconds: seconds, isStillKnown: call.isStillKnown, send)
                })
        }
    }

    /// The revision after which a reconnecting client resumes. All changes of one transaction have the same id, and some may be lost.
    private static func resume(_ last: UInt64, _ replica: Replica) -> UInt64 {
        guard last > 0, case .changes = replica.history.changes(after: last - 1) else { return last }
        return last - 1
    }

    private func follow(
        _ filter: WatchEvents.Filter, after start: UInt64?, seconds: Int?, isStillKnown: @Sendable () -> Bool,
        _ send: @Sendable (ByteBuffer) async throws -> Void
    ) async throws {
        events.add(watchers: 1)
        defer { events.add(watchers: -1) }
        let replica = node.replica
        let deadline = seconds.map { ContinuousClock.now + .seconds($0) }
        let news = replica.history.news()
        // Send a heartbeat, or proxies may close the silent connection.
        let clock = AsyncStream<Void> { continuation in
            let task = Task {
                var due = ContinuousClock.now
                while !Task.isCancelled, due != deadline {
                    due = .now + .seconds(10)
                    if let deadline { due = min(due, deadline) }
                    try? await Task.sleep(until: due)
                    continuation.yield()
                }
            }
            continuation.onTermination = { _ in task.cancel() }
        }
        var revision = start ?? replica.state.topology.revision
        // A cluster that was restored from a snapshot counts on from there. Its changes up to that revision would go unreported.
        if revision > replica.state.applied.index, (try? await replica.barrier()) != nil,
            case let state = replica.state, revision > state.applied.index
        {
            return try await send(WatchEvents.event("compacted", state.topology.revision))
        }
        try await send(WatchEvents.event("progress", revision))
        for await isNews in Self.merge(news, clock) {
            // Check on heartbeats too: change notifications may be dropped while the client doesn't read.
            let changes = replica.history.changes(after: revision)
            // In this order, no change that follows the end of the credential is sent.
            guard isStillKnown() else { return try await send(WatchEvents.event("unauthorized", revision)) }
            switch changes {
            case .compacted(let until):
                // Send the new id, or a client that reconnects automatically would request the same missing changes forever.
                try await send(WatchEvents.event("compacted", until))
                return
            case .changes(let entries):
                var rest = ByteBuffer()
                for entry in entries {
                    let next = events.events(of: entry, filter)
                    // Small revisions share a write. Large ones aren't copied. A write waits for the client, and fails when it has gone.
                    if rest.readableBytes + next.readableBytes <= Self.sliceBytes {
                        rest.writeImmutableBuffer(next)
                    } else {
                        if rest.readableBytes > 0 { try await send(rest) }
                        rest = next
                        while let slice = rest.readSlice(length: Self.sliceBytes) { try await send(slice) }
                        rest = rest.withUnsafeReadableBytes { ByteBuffer(copying: $0) }
                    }
                    try Task.checkCancellation()
                    revision = entry.revision
                }
                if rest.readableBytes > 0 { try await send(rest) }
            }
            if !isNews {
                try await send(WatchEvents.event("progress", revision))
            }
            if let deadline, ContinuousClock.now >= deadline { return }
        }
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
