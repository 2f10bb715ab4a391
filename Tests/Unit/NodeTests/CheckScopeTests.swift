// SPDX-License-Identifier: Apache-2.0
import Node
import Testing

struct CheckScopeTests {
    private let second: UInt64 = 1_000_000_000

    private func beside(
        _ tunnel: PeerView.Tunnel, _ contact: PeerView.Contact = .pending, leader: Bool = false
    ) -> PeerView {
        PeerView(hasLeader: leader, peers: ["h2": .init(isVoter: true, tunnel: tunnel, contact: contact)])
    }

    @Test func `a host checks its own members while the checking host is lost`() {
        var scope = CheckScope()
        let alone = beside(.down, .silent)
        scope.update(checker: "h2", alone, now: 0)
        #expect(scope.members == .nobody, "a leader may move the port")
        scope.update(checker: "h2", alone, now: 2 * second)
        #expect(["h1", "h2", nil].map { scope.includes(memberOn: $0, own: "h1", alone) } == [true, false, true])
        #expect(!scope.includes(memberOn: nil, own: "h1", beside(.up)), "answers may arrive elsewhere")
        scope.update(checker: "h2", beside(.up), now: 3 * second)
        #expect(scope.members == .nobody)
    }

    @Test func `a host that misses changes goes on checking when the lost host is back`() {
        var scope = CheckScope()
        scope.update(checker: "h2", beside(.up), isStale: true, now: 0)
        #expect(scope.members == .nobody)
        for time in [second, 11 * second] { scope.update(checker: "h2", beside(.down), isStale: true, now: time) }
        scope.update(checker: "h2", beside(.up), isStale: true, now: 12 * second)
        #expect(scope.members == .own)
        scope.update(checker: "h2", beside(.up, leader: true), now: 13 * second)
        #expect(scope.members == .nobody)
    }

    @Test(arguments: [PeerView.Contact.silent, .stopped])
    func `after a brief outage, only the port of a stopped node may have moved`(contact: PeerView.Contact) {
        var scope = CheckScope()
        for time in [0, 8 * second] { scope.update(checker: "h2", beside(.down, contact), isStale: true, now: time) }
        scope.update(checker: "h2", beside(.up), isStale: true, now: 9 * second)
        #expect(scope.members == (contact == .stopped ? .own : .nobody))
    }

    @Test func `a host counts as stopped only when its restart takes too long`() {
        var hosts = StoppedHosts()
        let away = beside(.unknown, .stopped)
        let steps = [
            (away, 0), (away, 1), (beside(.up), 2), (away, 3), (away, 5), (away, 13),
            (beside(.unknown, .answers(Standing(hasLeader: true, hasTunnel: true, uplinks: []))), 14),
        ]
        let found = steps.map { view, time in hosts.update(view, now: UInt64(time) * second) }
        #expect(found.map(\.all) == [[], [], [], [], ["h2"], ["h2"], []])
        #expect(found.map(\.forLong) == [[], [], [], [], [], ["h2"], []])
    }

    @Test func `the checking host needs a leader to begin, but not to go on`() {
        var scope = CheckScope()
        for time in [0, 2 * second] { scope.update(checker: nil, beside(.up), now: time) }
        #expect(scope.members == .own)
        scope.update(checker: nil, beside(.up, leader: true), now: 3 * second)
        scope.update(checker: nil, beside(.up), now: 9 * second)
        #expect(scope.members == .all)
    }

    @Test func `members of a host that lacks only its tunnel are left to that host`() {
        var scope = CheckScope()
        scope.update(checker: nil, beside(.up, leader: true), now: 0)
        let standing = Standing(hasLeader: true, hasTunnel: false, uplinks: [])
        #expect(!scope.includes(memberOn: "h2", own: "h1", beside(.down, .answers(standing))))
        #expect(scope.includes(memberOn: "h2", own: "h1", beside(.down, .silent)))
    }
}
