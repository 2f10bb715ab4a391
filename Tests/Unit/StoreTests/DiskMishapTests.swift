// SPDX-License-Identifier: Apache-2.0
import Consensus
import Foundation
import Linux
import NIOCore
import Testing
import Topology

@testable import Store

@Suite struct DamagedFileTests {
    private func damage(_ path: String) throws {
        try Data(repeating: 0x5a, count: 8192).write(to: URL(fileURLWithPath: path))
    }

    private func has(_ replica: Replica, _ name: String) -> Bool {
        replica.state.topology.bridges[DevicePath(tenant: "t", name: name)] != nil
    }

    /// A cluster whose logs no longer begin at the first entry.
    private func compacted(_ count: UInt64) async throws -> TestCluster {
        var options = RaftOptions()
        options.trailingEntries = 5
        let cluster = try await TestCluster.of(count, options: options)
        let leader = try await cluster.leader()
        // Changes time out while other tests occupy all threads, so count the applied ones.
        try await cluster.wait("enough entries for a checkpoint") {
            let missing = Int(StoreLimits.checkpointEntries) + 1 - Int(leader.state.applied.index)
            try await withThrowingDiscardingTaskGroup { group in
                for _ in 0..<max(0, missing) { group.addTask { _ = try await leader.submit([bridge("b")]) } }
            }
            return missing <= 0
        }
        try await cluster.wait("a short log") {
            if try await cluster[count].status().first > 1 { return true }
            // A follower that hasn't written its log by a checkpoint compacts it only at the next.
            _ = try await leader.submit([bridge("b")])
            return false
        }
        return cluster
    }

    @Test func `a state behind a short log is fetched from the other of two voters`() async throws {
        let cluster = try await compacted(2)
        await cluster.stopAll()
        try damage(cluster.path(2) + "/state.db")
        try await cluster.start(2)
        #expect(try await cluster[2].status().last.index == 0)
        try await cluster.start(1)
        try await cluster.wait("the state") { try has(cluster[2], "b") }
        #expect(wasDone(try await cluster[2].submit([bridge("c")])))
        await cluster.stopAll()
    }

    @Test func `the only voter doesn't begin empty when its state is lost`() async throws {
        let cluster = try await compacted(1)
        await cluster.stopAll()
        try damage(cluster.path(1) + "/state.db")
        await #expect(throws: StoreError.lostState(cluster.path(1) + "/state.db")) { try await cluster.start(1) }
    }

    @Test(arguments: [1, 2] as [UInt64])
    func `a damaged log continues after the state`(_ count: UInt64) async throws {
        let cluster = try await TestCluster.of(count)
        _ = try await cluster[count].submit([bridge("b")])
        await cluster.stopAll()
        try damage(cluster.path(count) + "/log.db")
        for node in 1...count { try await cluster.start(node) }
        #expect(try has(cluster[count], "b"))
        #expect(wasDone(try await cluster[count].submit([bridge("c")])))
        #expect(Files.size(cluster.path(count) + "/log.db.damaged") == 8192)
        await cluster.stopAll()
    }

    @Test func `the mark of a restore outlives a restart`() throws {
        let scratch = try Scratch()
        let path = scratch.path + "/log.db"
        for (number, isRestored) in [true, false].enumerated() {
            let hard = HardState(term: 3, isRestored: isRestored)
            do {
                let store = try LogStore(path: path)
                _ = try store.load()
                try store.write(Write(number: UInt64(number), hard: hard))
            }
            #expect(try LogStore(path: path, isReadOnly: true).load().hard == hard)
        }
    }
}

@Suite struct StartLedgerTests {
    private let home = "192.0.2.2"

    /// A ledger that has confirmed start 3.
    private func ledger(source: String? = nil) -> StartLedger {
        var ledger = StartLedger()
        ledger.admit(.init(epoch: 3, run: 30, source: source ?? home))
        let isConfirmed = ledger.confirm(.init(host: home, resident: 30))
        #expect(isConfirmed)
        return ledger
    }

    @Test func `a copy is refused while the original runs, whatever its number`() {
        for epoch in [1, 3, 4, 1000] as [UInt64] {
            let copy = StartLedger.Start(epoch: epoch, run: 7, source: "192.0.2.9")
            #expect(ledger().judge(copy, .init(host: home, isLastAlive: true)) == .copy)
            #expect(StartLedger().judge(copy, .init(host: home, resident: 30)) == .copy)
        }
    }

    @Test func `a copy that ran meanwhile doesn't bind the original`() {
        var ledger = ledger()
        ledger.admit(.init(epoch: 1000, run: 7, source: "192.0.2.9"))
        let isConfirmed = ledger.confirm(.init(host: home))
        #expect(!isConfirmed)
        let original = StartLedger.Start(epoch: 4, run: 40, source: "::ffff:" + home)
        #expect(ledger.judge(original, .init(host: home, agreed: 3, isLastAlive: true)) == .admit)
    }

    @Test func `behind NAT the original is the one that answers at the address`() {
        var ledger = ledger(source: "198.51.100.1")
        ledger.admit(.init(epoch: 1000, run: 7, source: "192.0.2.9"))
        let original = StartLedger.Start(epoch: 4, run: 40, source: "198.51.100.1")
        #expect(ledger.judge(original, .init(host: home, isLastAlive: true)) == .copy)
        #expect(ledger.judge(original, .init(host: home, resident: 40, isLastAlive: true)) == .admit)
    }

    @Test func `a repeated number means a restore only if a disk has had it`() {
        var ledger = ledger()
        let again = StartLedger.Start(epoch: 3, run: 31, source: home)
        #expect(ledger.judge(again, .init(host: home)) == .outdated(.init(latest: 3, isRestored: true)))
        ledger.admit(.init(epoch: 4, run: 40, isStored: false, source: home))
        _ = ledger.confirm(.init(host: home))
        let next = StartLedger.Start(epoch: 4, run: 41, source: home)
        #expect(ledger.judge(next, .init(host: home)) == .outdated(.init(latest: 4, isRestored: false)))
    }

    @Test func `a run without a leader can't be the one that the cluster has recorded`() {
        var start = StartLedger.Start(epoch: 3, run: 31, source: home)
        #expect(StartLedger().judge(start, .init(host: home, agreed: 3)) == .admit)
        start.isFresh = true
        #expect(
            StartLedger().judge(start, .init(host: home, agreed: 3)) == .outdated(.init(latest: 3, isRestored: true)))
    }

    @Test func `refusals of this and of released versions are understood`() {
        for isRestored in [false, true] {
            let outdated = OutdatedStart(latest: 12, isRestored: isRestored)
            #expect(OutdatedStart(refusal: outdated.refusal + "; more") == outdated)
        }
        let released = "copied id or restored disk: node 5e has already run start 7, but you report start 2; wipe"
        #expect(OutdatedStart(refusal: released) == OutdatedStart(latest: 7, isRestored: true))
        #expect(OutdatedStart(refusal: "copied id: node 5e is running and connected already") == nil)
    }
}

@Suite struct MemberWatchTests {
    private let id = NodeID(2)

    /// The first of 20 rounds with a finding. The leader's log grows by 10 entries a round.
    private func firstFinding(
        answers: Bool = true, _ change: (inout MemberWatch.Sighting, UInt64) -> Void
    ) -> (round: UInt64, shortfall: Shortfall)? {
        var watch = MemberWatch()
        for round in 1...20 as ClosedRange<UInt64> {
            var sighting = MemberWatch.Sighting(id: id, name: "n2", isVoter: true, isHeard: true, match: round * 10)
            change(&sighting, round)
            if let found = watch.look(at: [sighting], last: round * 10, leader: "n1").first { return (round, found) }
            if answers { watch.answered(id, own: nil) }
        }
        return nil
    }

    @Test func `a member that is behind is fine while it makes progress`() {
        #expect(firstFinding { $0.match = $1 } == nil)
        let ofSnapshot = firstFinding { sighting, round in
            sighting.match = 0
            sighting.snapshotBytes = round
        }
        #expect(ofSnapshot == nil)
    }

    @Test func `a member that stores nothing, gets no large packets or is down is found in time`() {
        let stuck = firstFinding { sighting, _ in sighting.match = 10 }
        #expect(stuck?.round == 7 && stuck?.shortfall.isDown == false)
        #expect(firstFinding(answers: false) { _, _ in }?.shortfall.cause.contains("large packets") == true)
        let down = firstFinding { sighting, _ in sighting.isHeard = false }
        #expect(down?.round == 5 && down?.shortfall.isDown == true)
    }

    @Test func `a new leader keeps the findings of the old one until the member answers`() {
        let full = Shortfall(node: id, cause: "full", remedy: "free it")
        var watch = MemberWatch(earlier: [full])
        let sighting = MemberWatch.Sighting(id: id, name: "n2", isVoter: true, isHeard: true, match: 1)
        #expect(watch.look(at: [sighting], last: 1, leader: "n3") == [full])
        watch.answered(id, own: nil)
        #expect(watch.look(at: [sighting], last: 1, leader: "n3").isEmpty)
    }

    @Test func `a voter that was down counts when it has answered a check`() {
        var watch = MemberWatch(earlier: [Shortfall(node: id, isDown: true, cause: "n2 is down", remedy: "start it")])
        let sighting = MemberWatch.Sighting(id: id, name: "n2", isVoter: true, isHeard: true, match: 1)
        #expect(watch.look(at: [sighting], last: 1, leader: "n1").map(\.isDown) == [true])
        watch.answered(id, own: nil)
        #expect(watch.look(at: [sighting], last: 1, leader: "n1").isEmpty)
    }

    @Test func `a learner that starts late isn't down once it is promoted`() {
        let found = firstFinding(answers: false) { sighting, round in
            sighting.isHeard = round > 15
            sighting.isVoter = round > 15
        }
        #expect(found == nil)
    }

    @Test func `only three or more voters promise a reserve`() {
        let down = [Shortfall(node: id, isDown: true, cause: "n2 is down", remedy: "start it")]
        let alarms = (2...5 as ClosedRange<UInt64>).map {
            Replica.reserveAlarm(down, voters: (1...$0).map(NodeID.init))
        }
        #expect(alarms[0] == nil)
        #expect(alarms[1]?.cause.contains("the next failure stops all changes") == true)
        #expect(alarms[3]?.cause.contains("only 1 more may fail") == true)
    }

    @Test func `a disk hangs if one write lasts, not if it is always busy`() {
        var busy = DiskWatch()
        var hanging = DiskWatch()
        for round in 1...UInt64(DiskWatch.hangingRounds) {
            #expect(hanging.trouble == nil)
            busy.look(.init(attempts: round, isBusy: true))
            hanging.look(.init(attempts: 1, isBusy: true))
        }
        #expect(busy.trouble == nil && hanging.trouble == .hanging(seconds: 3))
        #expect(!busy.needsProbe && !hanging.needsProbe)
    }
}
