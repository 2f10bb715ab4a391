// SPDX-License-Identifier: Apache-2.0
import API
import Answers
import Foundation
import TestSupport
import Testing

@testable import Command

struct ColumnsTests {
    @Test func `a narrow table wraps text before it breaks a name`() {
        #expect(
            Columns.lines([["acme/web/vm1", "no rule blocks it"]], width: 22) == [
                "acme/web/vm1  no rule", "              blocks", "              it",
            ])
    }

    @Test func `any table fits its width and loses no text`() {
        var random = SeededRandom(seed: SeededRandom.seed)
        func cell() -> String {
            String(
                (0..<Int.random(in: 0...40, using: &random)).compactMap { _ in "abcdé/ ".randomElement(using: &random) }
            )
        }
        for width in 1...120 {
            let rows = (0..<3).map { _ in (0..<4).map { _ in cell() } }
            let lines = Columns.lines(rows, width: width)
            #expect(lines.allSatisfy { $0.count <= max(10, width) }, "SELVAGE_SEED=\(SeededRandom.seed)")
            #expect(lines.joined().count { $0 != " " } == rows.joined().joined().count { $0 != " " })
        }
    }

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
