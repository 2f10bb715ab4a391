// SPDX-License-Identifier: Apache-2.0

/// The common clock of periodic jobs. They share their wake-ups, which cost an idle node more than the jobs do.
enum Beat {
    private static let origin = ContinuousClock.now

    /// Sleeps until the next multiple of `period`, so at most that long. Returns false if the task is cancelled.
    @discardableResult
    static func next(_ period: Duration) async -> Bool {
        let passed = Int(origin.duration(to: .now) / period)
        return (try? await Task.sleep(until: origin + period * (passed + 1))) != nil
    }
}
