// SPDX-License-Identifier: Apache-2.0
import CCount
import Foundation

/// Resident bytes of this process. Free heap is given back first: reusing it would make new tables seem to cost nothing.
func resident() -> Int {
    malloc_trim(0)
    let text = (try? String(contentsOfFile: "/proc/self/statm", encoding: .utf8)) ?? ""
    return (Int(text.split(separator: " ").dropFirst().first ?? "") ?? 0) * 4096
}
