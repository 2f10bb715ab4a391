// SPDX-License-Identifier: Apache-2.0
import Foundation
import Linux
import Store
import Testing

@testable import Node

final class SnapshotArchiveTests {
    private var archive = SnapshotArchive(
        path: NSTemporaryDirectory() + "/selvage-\(UUID())", maxCount: 3, maxBytes: 100, reserveBytes: 0)

    deinit { try? FileManager.default.removeItem(atPath: archive.path) }

    private var files: [String] {
        get throws { try FileManager.default.contentsOfDirectory(atPath: archive.path).sorted() }
    }

    private func store(day: Int, bytes: Int = 10) throws {
        try archive.store(Array(repeating: 1, count: bytes), day: "2030-01-0\(day)")
    }

    @Test func theOldestAreDeletedByCountAndBySize() throws {
        for day in [1, 2, 3, 4, 4] { try store(day: day) }
        #expect(try files == ["2030-01-02.snap", "2030-01-03.snap", "2030-01-04.snap"])
        try Files.replace(archive.path + "/1-manual.snap", [1])
        try store(day: 5, bytes: 85)
        #expect(try files == ["1-manual.snap", "2030-01-04.snap", "2030-01-05.snap"])
    }

    @Test func futureDatesDoNotDisplaceCurrentSnapshots() throws {
        for day in [7, 8, 9, 1, 2, 3] { try store(day: day) }
        #expect(try files == ["2030-01-01.snap", "2030-01-02.snap", "2030-01-03.snap"])
    }

    @Test func aSnapshotThatDoesNotFitChangesNothing() throws {
        try store(day: 1)
        #expect(throws: SystemError.self) { try self.store(day: 2, bytes: 101) }
        archive.reserveBytes = 1 << 60
        #expect(throws: SystemError.self) { try self.store(day: 2) }
        #expect(try files == ["2030-01-01.snap"])
    }
}
