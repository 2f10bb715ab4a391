// SPDX-License-Identifier: Apache-2.0
import Testing

@testable import Topology

@Suite struct NameHashTests {
    @Test(arguments: ["p", "machine-", "a-long-name-of-a-port-", "ü"])
    func `names that differ little spread over a table`(stem: String) {
        for name in [{ "\(stem)\($0)" }, { "\($0)\(stem)" }] as [(Int) -> String] {
            let hashes = (0..<4096).map { Name(name($0)).nameHash }
            #expect(Set(hashes).count == 4096)
            // Random numbers take 2,589 of 4,096 places, with a deviation of 20.
            #expect(Set(hashes.map { $0 & 4095 }).count > 2400 && Set(hashes.map { $0 >> 32 & 4095 }).count > 2400)
        }
    }

    @Test func `the border between two names counts`() {
        let paths = [("ab", "c"), ("a", "bc"), ("abc", ""), ("", "abc")].map { DevicePath(tenant: $0, name: $1) }
        #expect(Set(paths.map { $0.nameHash }).count == paths.count)
    }

    /// Sets trap if equal keys have different hashes.
    @Test func `names are equal exactly if their hashes are`() {
        let names = ["K", "\u{212a}", "\u{e9}", "e\u{301}", "q\u{307}\u{323}", "q\u{323}\u{307}"].map(Name.init)
        for a in names {
            for b in names where a.text.utf8.count == b.text.utf8.count || a.text == "K" {
                #expect((a == b) == (a.nameHash == b.nameHash), "\(a) \(b)")
            }
        }
    }
}
