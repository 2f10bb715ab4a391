// SPDX-License-Identifier: Apache-2.0

/// Tells from the activity of a ``DiskThread`` whether its disk works. It is stepped once a second and counts these rounds,
/// so a process that was suspended blames no disk.
struct DiskWatch {
    /// What is wrong with a disk.
    enum Trouble: Equatable {
        case unwritable(String)
        case hanging(seconds: Int)
    }

    /// Rounds after which a write counts as hanging.
    static let hangingRounds = 4
    /// Rounds without a write after which a voter tries one.
    static let idleRounds = 2

    private var last = DiskThread.Activity()
    /// Consecutive rounds that saw the same write under way.
    private var busyRounds = 0
    private var idleRounds = 0

    mutating func look(_ activity: DiskThread.Activity) {
        let isSame = activity.attempts == last.attempts
        busyRounds = activity.isBusy ? (isSame ? busyRounds + 1 : 1) : 0
        idleRounds = !activity.isBusy && isSame ? idleRounds + 1 : 0
        last = activity
    }

    var trouble: Trouble? {
        if busyRounds >= Self.hangingRounds { return .hanging(seconds: busyRounds - 1) }
        return last.failure.map { .unwritable($0) }
    }

    /// Whether only a probe can tell how the disk is.
    var needsProbe: Bool { idleRounds >= Self.idleRounds }
}
