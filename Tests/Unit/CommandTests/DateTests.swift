// SPDX-License-Identifier: Apache-2.0
import Answers
import Testing

struct DateTests {
    @Test(
        arguments: [
            (-1, "1969-12-31T23:59:59Z"), (0, "1970-01-01T00:00:00Z"), (951_782_400, "2000-02-29T00:00:00Z"),
            (1_735_516_800, "2024-12-30T00:00:00Z"), (4_107_542_399, "2100-02-28T23:59:59Z"),
            (253_402_300_799, "9999-12-31T23:59:59Z"),
        ] as [(Int64, String)])
    func `seconds are printed by RFC 3339`(_ seconds: Int64, _ text: String) { #expect(rfc3339(seconds) == text) }

    @Test func `milliseconds are exact`() {
        #expect(rfc3339(milliseconds: 1_700_000_000_123) == "2023-11-14T22:13:20.123Z")
        #expect(rfc3339(milliseconds: 1_700_000_000_007) == "2023-11-14T22:13:20.007Z")
    }

    @Test(arguments: [Int64.min, .max])
    func `a peer's absurd clock can be printed`(_ seconds: Int64) { #expect(rfc3339(seconds).hasSuffix("Z")) }
}
