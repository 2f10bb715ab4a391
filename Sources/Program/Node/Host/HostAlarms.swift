// SPDX-License-Identifier: Apache-2.0

/// Alarms about other programs that changed or removed what the datapath has on this host, such as interfaces.
///
/// The damage is repaired before the alarm is raised. The alarm stays for an hour, so that operators notice the other program.
package struct HostAlarms: Sendable {
    /// Last report and its time (monotonic nanoseconds), by name of the alarm.
    private var shown: [String: (report: String, last: UInt64)] = [:]

    private static let shownNanoseconds: UInt64 = 3600 * 1_000_000_000
    /// A report that repeats within this time belongs to the same event.
    private static let repeatNanoseconds: UInt64 = 10 * 1_000_000_000

    package init() {}

    /// Adds new reports, and ends alarms that were shown long enough.
    ///
    /// - Parameters:
    ///   - reports: texts by name of the alarm.
    ///   - now: monotonic nanoseconds.
    ///   - time: the time of day, as text.
    /// - Returns: alarms that begin or change, with their texts, and those that end, with `nil`.
    package mutating func update(
        _ reports: [(name: String, text: String)], now: UInt64, time: @autoclosure () -> String
    ) -> [String: String?] {
        var changes: [String: String?] = [:]
        for (name, alarm) in shown where now - alarm.last >= Self.shownNanoseconds {
            shown[name] = nil
            changes[name] = .some(nil)
        }
        for report in reports {
            let old = shown.updateValue((report.text, now), forKey: report.name)
            if let old, old.report == report.text, now - old.last < Self.repeatNanoseconds { continue }
            changes[report.name] = "\(report.text) (\(time()))"
        }
        return changes
    }
}
