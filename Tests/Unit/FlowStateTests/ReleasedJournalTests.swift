// SPDX-License-Identifier: Apache-2.0
import FlowTables
import Foundation
import Linux
import TestSupport
import Testing
import Wire

@testable import FlowState

/// Every version reads the journals of flow state that hosts of released versions wrote.
@Suite struct ReleasedJournalTests {
    /// Counts by kind of row, as the release had them.
    private struct Counts: Decodable {
        /// Rows in the file; one that changed is there several times.
        var written: [String: Int]
        /// Rows for all hosts that a node knew after reading the file.
        var known: [String: Int]
    }

    @Test func `the releases with files are among them`() {
        #expect(Releases.all.starts(with: ["0.2.0", "0.3.0", "0.4.0", "0.5.0", "0.6.0", "0.7.0"]))
    }

    @Test(arguments: Releases.all) func `every row in the journal of a release is read and known`(
        _ release: String
    ) throws {
        let files = "\(Releases.directory)/\(release)"
        let recorded = try JSONDecoder().decode(
            Counts.self, from: Data(contentsOf: URL(filePath: "\(files)/rows.json")))
        let path = NSTemporaryDirectory() + "released-\(UUID().uuidString).db"
        defer { for suffix in ["", "-wal", "-shm"] { try? FileManager.default.removeItem(atPath: path + suffix) } }
        try FileManager.default.copyItem(atPath: "\(files)/flowstate.db", toPath: path)

        let now = monotonicNanoseconds()
        let table = StateTable()
        table.set(RowStamps(origin: 1, offset: UInt64(wallSeconds()) * 1_000_000_000 &- now))
        var written: [String: Int] = [:]
        let journal = try Journal(path: path, now: now)
        // The clock is far ahead, because rows from the future are skipped. Their age is ignored: all would be expired.
        _ = try journal.load(Journal.Clock(boot: "", offset: 0), Int64.max / 2) { row, _ in
            let kind = row.first.flatMap { RowKind(rawValue: $0 & RowForm.kind) }
            written[kind.map { "\($0)" } ?? "unknown", default: 0] += 1
            var news: Set<Wire.Tag> = []
            var ends: [Int] = []
            do {
                try table.read(row, now: now, &news)
                table.measure(row, &ends)
                #expect(ends == [row.count])
            } catch { Issue.record("\(error)") }
        }
        #expect(written == recorded.written)
        for (name, count) in recorded.known {
            let kind = try #require(RowKind.allCases.first { "\($0)" == name })
            let known = table.origins(kind).values.reduce(0) { $0 + $1.count }
            #expect(known == count, "\(name)")
        }
    }
}
