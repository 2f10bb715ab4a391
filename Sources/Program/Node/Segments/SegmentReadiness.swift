// SPDX-License-Identifier: Apache-2.0
import Topology

/// Decides when ports of segments carry traffic again after their interfaces failed. Times are monotonic nanoseconds.
package struct SegmentReadiness: Sendable {
    /// When the interface of a port that is still reported as down was first seen working.
    private var workingSince: [PortPath: UInt64] = [:]

    /// Time that a port stands by while another one carries: its switch may not forward yet. RFC 7432 section 8.5 also has 3 s.
    private static let settling: UInt64 = 3_000_000_000

    package init() {}

    /// Records that the interface of a port doesn't work.
    package mutating func noteFailure(of path: PortPath) { workingSince[path] = nil }

    /// Whether a port whose interface works may be reported as up.
    ///
    /// - Parameters:
    ///   - isDown: whether the port belongs to a segment, and is reported as down.
    ///   - isCarried: whether another port carries for the segment; read only while the port stands by.
    package mutating func isReady(
        _ path: PortPath, isDown: Bool, isCarried: @autoclosure () -> Bool, now: UInt64
    ) -> Bool {
        guard isDown else {
            workingSince[path] = nil
            return true
        }
        let since = workingSince[path] ?? now
        workingSince[path] = since
        return now - since >= Self.settling || !isCarried()
    }
}
