// SPDX-License-Identifier: Apache-2.0
import Store
import Synchronization

/// Work that a node repeats.
package struct Job: Sendable {
    /// The subject of its alarm.
    let name: String
    let period: Duration
    /// Time after which a run counts as hanging.
    let patience: Duration
    /// It may wait, but must not block its thread. A ``StoreRefusal`` is no failure: it means that the cluster lacks a
    /// leader or a node, which has an alarm of its own.
    let body: @Sendable () async throws -> Void

    package init(
        _ name: String, every period: Duration, patience: Duration, _ body: @escaping @Sendable () async throws -> Void
    ) {
        self.name = name
        self.period = period
        self.patience = patience
        self.body = body
    }
}

/// Runs jobs, each in a task of its own, so that one that fails or hangs stops no other. Such a job has an alarm.
package final class JobList: Sendable {
    /// The first runs of a job follow each other quickly, because a node has most to do after its start.
    private static let firstRuns = 5
    private static let firstPeriod = Duration.milliseconds(300)

    private struct Progress {
        /// Checks since the current run began; `nil` between runs. Unlike time, they stand still with the process.
        var checks: Int?
        /// Consecutive runs that failed. A single one raises no alarm.
        var failures = 0
        var error = ""
    }

    private let jobs: [Job]
    private let alarms: AlarmBoard
    private let checkPeriod: Duration
    private let say: @Sendable (String) -> Void
    /// In the order of `jobs`.
    private let progress: Mutex<[Progress]>

    /// - Parameter checkPeriod: interval at which the alarms are updated.
    package init(_ jobs: [Job], alarms: AlarmBoard, checkPeriod: Duration, say: @escaping @Sendable (String) -> Void) {
        self.jobs = jobs
        self.alarms = alarms
        self.checkPeriod = checkPeriod
        self.say = say
        progress = Mutex(jobs.map { _ in Progress() })
    }

    /// Returns when the task is cancelled and all runs have ended.
    package func run() async {
        await withDiscardingTaskGroup { group in
            for index in jobs.indices { group.addTask { await self.repeatJob(index) } }
            while await Beat.next(checkPeriod) { check() }
        }
    }

    private func repeatJob(_ index: Int) async {
        let job = jobs[index]
        var runs = 0
        repeat {
            progress.withLock { $0[index].checks = 0 }
            var failure: String?
            do { try await job.body() } catch is CancellationError {} catch is StoreRefusal {} catch {
                failure = "\(error)".split(whereSeparator: \.isWhitespace).joined(separator: " ")
            }
            let failures = progress.withLock { all in
                all[index] = failure.map { Progress(failures: all[index].failures + 1, error: $0) } ?? Progress()
                return all[index].failures
            }
            if let failure, failures == 1 { say("warning: job \(job.name): \(failure)") }
            runs += 1
        } while await Beat.next(runs < Self.firstRuns ? min(Self.firstPeriod, job.period) : job.period)
    }

    private func check() {
        let current = progress.withLock { all in
            for index in all.indices { all[index].checks? += 1 }
            return all
        }
        alarms.set(.job, zip(jobs, current).compactMap { alarm(of: $0, $1) })
    }

    private func alarm(of job: Job, _ progress: Progress) -> Alarm? {
        if let checks = progress.checks, checkPeriod * checks > job.patience {
            return Alarm(
                .job, about: job.name, "the node's job \(job.name) hangs",
                remedy: "check the disk of its directory; if that works, systemctl restart selvage")
        }
        guard progress.failures > 1 else { return nil }
        return Alarm(
            .job, about: job.name, "the node's job \(job.name) fails: \(progress.error)",
            remedy: "mend that; the node keeps trying")
    }
}
