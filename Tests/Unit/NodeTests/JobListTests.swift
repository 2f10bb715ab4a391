// SPDX-License-Identifier: Apache-2.0
import Founding
import Node
import Store
import Synchronization
import Testing

@Suite struct JobListTests {
    private final class Scene: Sendable {
        let isBroken = Atomic(true)
        let runs = Atomic(0)
    }

    private func wait(until condition: () -> Bool) async throws {
        for _ in 0..<3000 where !condition() { try await Task.sleep(for: .milliseconds(10)) }
        #expect(condition())
    }

    @Test func `jobs that fail or hang have alarms until they work again, and stop no other`() async throws {
        let scene = Scene()
        let alarms = AlarmBoard { _ in }
        let period = Duration.milliseconds(10)
        let jobs = [
            Job("failing", every: period, patience: .seconds(60)) {
                if scene.isBroken.load(ordering: .relaxed) { throw NodeError("no room", "make some") }
            },
            Job("hanging", every: period, patience: period * 5) {
                while scene.isBroken.load(ordering: .relaxed) { try await Task.sleep(for: period) }
            },
            Job("refused", every: period, patience: .seconds(60)) { throw StoreRefusal.noQuorum("no leader") },
            Job("working", every: period, patience: .seconds(60)) { scene.runs.add(1, ordering: .relaxed) },
        ]
        let running = Task { await JobList(jobs, alarms: alarms, checkPeriod: period) { _ in }.run() }
        let causes = ["the node's job failing fails: no room make some", "the node's job hanging hangs"]
        try await wait { alarms.all.map(\.cause) == causes }
        let runs = scene.runs.load(ordering: .relaxed)
        try await wait { scene.runs.load(ordering: .relaxed) > runs + 5 }
        scene.isBroken.store(false, ordering: .relaxed)
        try await wait { alarms.all.isEmpty }
        running.cancel()
        await running.value
    }
}
