// SPDX-License-Identifier: Apache-2.0
import Foundation

/// Released versions whose files are in `Tests/Compatibility/Fixtures`, where `write.py` writes them.
package enum Releases {
    package static let directory = URL(filePath: #filePath).deletingLastPathComponent().deletingLastPathComponent()
        .deletingLastPathComponent().appending(path: "Compatibility/Fixtures").path

    package static let all = ((try? FileManager.default.contentsOfDirectory(atPath: directory)) ?? [])
        .filter { $0.allSatisfy { $0.isNumber || $0 == "." } }.sorted()
}
