// SPDX-License-Identifier: Apache-2.0
import Store

/// A point in time by two clocks, in seconds.
package struct Moment: Sendable, Equatable {
    /// Since the Unix epoch. It may be wrong, and may jump either way.
    package var time: Int64
    /// See ``ClusterClock/uptime``.
    package var uptime: Int64

    package init(time: Int64, uptime: Int64 = ClusterClock.uptime) {
        self.time = time
        self.uptime = uptime
    }
}
