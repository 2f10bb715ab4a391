// SPDX-License-Identifier: Apache-2.0
import Fields
import Testing
import Wire

@testable import Node

struct NodeHealthTests {
    @Test func `the reply has the times and the state of each family`() throws {
        var health = NodeHealth()
        health.update(isReady: true, families: [.ipv6], revisions: (3, 3), now: 60)
        let reply = try Value(json: Array(health.json(at: 61).utf8))
        #expect(reply["healthy"] == true && reply["currentTime"] == "1970-01-01T00:01:01Z")
        #expect(reply["lastUpdated"] == "1970-01-01T00:01:00Z")
        #expect(reply["status"]?.members.map(\.key) == ["IPv6"] && reply["status"]?["IPv6"]?["healthy"] == true)
    }

    @Test func `the time of the last update stands still while a change isn't applied`() throws {
        var health = NodeHealth()
        let rounds: [(applied: UInt64, newest: UInt64)] = [(3, 3), (3, 3), (3, 4), (3, 5), (4, 6)]
        let seconds = try rounds.enumerated().map { second, revisions in
            health.update(isReady: true, families: [], revisions: revisions, now: Int64(second))
            return try Value(json: Array(health.json(at: 9).utf8))["lastUpdated"]?.text?.suffix(2)
        }
        #expect(seconds == ["0Z", "1Z", "1Z", "1Z", "4Z"])
    }
}
