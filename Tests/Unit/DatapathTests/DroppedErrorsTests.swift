// SPDX-License-Identifier: Apache-2.0
import Testing

@testable import Linux

struct DroppedErrorsTests {
    @Test func `all errors are counted, and a flood of one kind hides no other`() {
        var tally = DroppedErrors.Tally()
        let lines = (0..<100).compactMap { tally.add("a port stays", "busy", now: $0) }
        #expect(lines.count == DroppedErrors.Tally.linesPerEffect)
        #expect(tally.add("a meter stays", "busy", now: 100) == "warning: a meter stays: busy")
        #expect(tally.add("a port stays", "busy", now: DroppedErrors.Tally.periodNanoseconds) != nil)
        #expect(tally.count == 102)
    }
}
