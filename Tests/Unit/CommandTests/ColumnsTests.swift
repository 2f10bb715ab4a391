// SPDX-License-Identifier: Apache-2.0
import API
import Answers
import Foundation
import Testing

@testable import Command

struct ColumnsTests {
    @Test func `columns are as wide as their longest word, and lines end with their last one`() {
        #expect(
            Columns.lines([["NAME", "WHY"], ["a-long-name", ""], ["b", "down"], []]) == [
                "NAME         WHY", "a-long-name", "b            down", "",
            ])
    }

    @Test func `a value stays apart from the longest name, and in its place behind short ones`() {
        #expect(Columns.lines([("hits", "1")], least: 6) == ["hits  1"])
        #expect(
            Columns.lines([("hits", "1"), ("connections refused, full", "0")], least: 6) == [
                "hits                      1", "connections refused, full 0",
            ])
    }

    @Test func `kinds of objects in a plan stay apart from names`() throws {
        func items(_ kinds: [String]) throws -> [PlanAnswer.Item] {
            let list = kinds.map { #"{"action":"create","kind":"\#($0)","name":"t/g","changes":[]}"# }
            return try JSONDecoder().decode([PlanAnswer.Item].self, from: Data("[\(list.joined(separator: ","))]".utf8))
        }
        #expect(Plans.lines(try items(["port", "bridge"])) == ["+ port   t/g", "+ bridge t/g"])
        #expect(
            Plans.lines(try items(["port", "security-group"])) == ["+ port           t/g", "+ security-group t/g"])
    }
}
