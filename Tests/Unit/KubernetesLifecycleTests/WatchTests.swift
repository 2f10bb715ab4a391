// SPDX-License-Identifier: Apache-2.0
import Fields
import Kubernetes
import Testing

@testable import KubernetesController

struct WatchTests {
    private var state = ListWatch<String> { $0["spec"]?.text }

    private func object(_ name: String, _ spec: String?, version: String = "1") -> Value {
        [
            "metadata": ["name": .string(name), "resourceVersion": .string(version)],
            "spec": spec.map(Value.string) ?? .null,
        ]
    }

    private mutating func list(_ specs: [String: String], next: Value = "") throws {
        _ = try state.receive(page: [
            "metadata": ["resourceVersion": "5", "continue": next], "items": .array(specs.map { object($0, $1) }),
        ])
    }

    private mutating func changes() -> [String] { state.takeChanges().map { "\($0)=\($1 ?? "deleted")" }.sorted() }

    @Test mutating func anIncompleteListAfterAnExpiredWatchDeletesNothing() throws {
        try list(["a": "1", "b": "1", "c": "1"])
        #expect(changes() == ["a=1", "b=1", "c=1"])
        #expect((try? state.receive(event: ["type": "ERROR", "object": ["code": .integer(410)]])) == nil)
        #expect(state.next == .list(continuing: nil))
        try list(["c": "2"], next: "more")
        #expect(state.next == .list(continuing: "more"))
        state.fail(status: 0)
        #expect((try? state.receive(page: ["kind": "Status"])) == nil)
        try list(["a": "1"], next: "more")
        #expect(changes() == [])
        try list(["b": "2"])
        #expect(changes() == ["b=2", "c=deleted"])
    }

    @Test mutating func aBrokenWatchResumesAtItsBookmark() throws {
        try list([:])
        _ = try state.receive(event: ["type": "BOOKMARK", "object": object("", "x", version: "9")])
        state.fail(status: 503)
        #expect(state.next == .watch(from: "9"))
        #expect(changes() == [])
        state.fail(status: 410)
        #expect(state.next == .list(continuing: nil))
    }

    @Test mutating func aLostConnectionListsAgain() throws {
        try list([:])
        state.fail(status: 0)
        #expect(state.next == .list(continuing: nil))
    }

    /// A number is a response with that revision, and `nil` is a failure.
    @Test(
        arguments: [
            ([5, 6, 6], false), ([5, nil, 6], false), ([nil, nil, 6], false), ([5, nil, nil, 6], true), ([5, 4], true),
        ] as [([UInt64?], Bool)])
    func probesNoticeARestoreOrALongOutage(responses: [UInt64?], isOutdated: Bool) {
        var check = ServerCheck()
        for revision in responses {
            if revision == nil { check.noteFailure("timeout") } else { check.noteResponse(of: nil, revision: revision) }
        }
        #expect(check.isOutdated == isOutdated && check.failure == nil)
    }

    @Test mutating func onlyNetChangesAreReported() throws {
        try list(["a": "1", "b": "1"])
        _ = changes()
        let events: [(Value, String, String?)] = [
            ("MODIFIED", "a", "2"), ("MODIFIED", "a", "1"), ("MODIFIED", "b", nil), ("ADDED", "c", "1"),
            ("DELETED", "c", "1"),
            ("ADDED", "d", "1"), ("MODIFIED", "d", "2"),
        ]
        for (type, name, spec) in events { _ = try state.receive(event: ["type": type, "object": object(name, spec)]) }
        #expect(changes() == ["b=deleted", "d=2"])
    }

    @Test func eventsSurviveAnySplit() throws {
        let bytes = Array("{\"a\":\"é\"}\n\n[true]\n{".utf8)
        for cut in 0...bytes.count {
            var lines = WatchLines()
            let events = try lines.events(in: Array(bytes[..<cut])) + lines.events(in: Array(bytes[cut...]))
            #expect(events == [["a": "é"], [true]])
        }
    }

    @Test func keysThatUsersChooseCannotMakeAListUnreadable() throws {
        let deep = String(repeating: #"{"k:\"]\\":["#, count: 100) + String(repeating: "]}", count: 100)
        let json = Array("{\"managedFields\":[\(deep)],\"options\":{\"\u{e9}\":1,\"e\u{301}\":2},\"name\":\"a\"}".utf8)
        #expect(try KubernetesClient.parse(json)["name"] == "a")
        for length in 0..<60 { #expect(throws: JSONError.self) { try KubernetesClient.parse(Array(json[..<length])) } }
    }
}
