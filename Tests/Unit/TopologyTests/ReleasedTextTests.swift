// SPDX-License-Identifier: Apache-2.0
import Testing
import Topology

/// The literals are what released versions send, parse or store. Don't change them to make a test pass.
struct ReleasedTextTests {
    @Test func `peer refusals of all releases are decoded`() {
        let messages: [String: PeerRefusal] = [
            "copied id: node 5e is running and connected already; wipe this copy's directory": .duplicateID,
            "copied id: two hosts run as n2, and the one at 192.0.2.2 counts": .duplicateID,
            "revoked: node 3 was removed from this cluster; wipe its directory and join as a new node": .removed,
            "copied id or restored disk: node 5e has already run start 7, but you report start 3":
                .outdatedStart(latest: 7, isRestored: true),
            "repeated start: this node has already run start 12; from version 0.4 on":
                .outdatedStart(latest: 12, isRestored: false),
            "restored disk: this node has already run start 18446744073709551615": .other,
            "wrong cluster: you belong to a, this is b": .other,
        ]
        for (message, refusal) in messages { #expect(PeerRefusal(message: message) == refusal) }
    }

    @Test func `refusals have the words that released versions look for`() {
        let refusals: [PeerRefusal] = [
            .duplicateID, .removed, .outdatedStart(latest: 7, isRestored: true),
            .outdatedStart(latest: 8, isRestored: false),
        ]
        let expected = [
            "copied id: ", "revoked: node ", "restored disk: this node has already run start 7",
            "repeated start: this node has already run start 8",
        ]
        #expect(refusals.map(\.prefix) == expected)
        let noKey = "this node does not have the key of the authority"
        #expect(JoinRefusal.missingCAKey.rawValue == noKey)
        #expect(JoinRefusal(detail: "refused: \(noKey)\n    ask a voter") == .missingCAKey)
        #expect(JoinRefusal(detail: "refused: the token was used") == nil)
    }

    @Test func `stored authors round-trip`() {
        let authors: [String: ChangeAuthor] = [
            "node n1": .init(.node("n1"), origin: nil),
            "key node (192.0.2.7)": .init(.key("node"), origin: "192.0.2.7"),
            "certificate ann (::1)": .init(.certificate("ann"), origin: "::1"),
            "the local operator (uid 0 on n1)": .init(.localOperator, origin: "uid 0 on n1"),
            "the cluster": .init(.cluster, origin: nil), "unknown": .init(.other("unknown"), origin: nil),
        ]
        for (text, author) in authors { #expect(ChangeAuthor(stored: text) == author && author.description == text) }
    }

    @Test(arguments: ["chain acme/web", "nat acme/edge", "vip acme/edge", "group acme/db, web"])
    func `rule list names round-trip and name their tenant`(text: String) {
        #expect(RuleListName(text)?.description == text && RuleListName(text)?.path.tenant == "acme")
    }

    @Test func `reports keep the strings that other nodes and the console decode`() {
        let verdicts: [String: TraceVerdict] = [
            "forward": .forwarded(copies: 1), "forward, 2 copies": .forwarded(copies: 2), "answered": .answered,
            "wait for the MAC of ::1": .awaitingNeighbor(address: "::1"), "consumed": .consumed,
            "drop: x": .dropped(reason: "x", notifiesSender: false), "leaves the tenant": .leftTenant,
            "drop: x, and tell the sender": .dropped(reason: "x", notifiesSender: true),
        ]
        for (text, verdict) in verdicts { #expect(verdict.description == text) }
        #expect([BindingState.disabled, .linkDown].map(\.rawValue) == ["disabled", "link down"])
        #expect(ReleasedText.revisionEventKind == "revision")
        #expect(ReleasedText.alarm(cause: "a", remedy: "b") == "a: b")
        #expect(ReleasedText.unboundPort(summary: "a", reason: "b") == "a: b")
        #expect(ReleasedText.summary(ofUnboundPort: "t/b/p is not bound: eth0 has ::1") == "t/b/p is not bound")
        #expect(
            [true, false].map { ReleasedText.securityRule("tcp", isIngress: $0) } == ["lets in tcp", "lets out tcp"])
        #expect(
            [true, false].map(ReleasedText.defaultDeny) == ["drop, no group lets it in", "drop, no group lets it out"])
    }
}
