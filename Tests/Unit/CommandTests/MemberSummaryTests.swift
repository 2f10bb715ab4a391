// SPDX-License-Identifier: Apache-2.0
import API
import Answers
import Foundation
import Testing

@testable import Command

struct MemberSummaryTests {
    @Test func `members get new connections unless they are configured down, draining, without weight or ill`() throws {
        func member(_ settings: String, health: [String]) -> String {
            let views = health.map { #"{"router":"t/gw","health":"\#($0)","connections":0}"# }.joined(separator: ",")
            return #"{"member":{"address":"10.0.1.11"\#(settings)},"views":[\#(views)]}"#
        }
        let members = [
            member("", health: ["up"]), member("", health: ["unknown"]), member("", health: ["down", "up"]),
            member("", health: ["down"]), member("", health: []), member(#","weight":0"#, health: ["up"]),
            member(#","state":"drain""#, health: ["up"]), member(#","state":"down""#, health: ["up"]),
        ]
        let answer = try JSONDecoder().decode(
            [MemberAnswer].self, from: Data("[\(members.joined(separator: ","))]".utf8))
        #expect(MemberCommand.summary(answer) == "New connections go to 3 of 8 members.")
    }
}
