// SPDX-License-Identifier: Apache-2.0
import Gossip
import Node
import Simulation
import Testing
import Topology
import Wire

@Suite struct SegmentContestTests {
    /// Two ports in one network, the first one preferred, whose hosts look every 50 ms.
    private struct Pair {
        let paths = ["one", "two"].compactMap { PortPath("t/a/\($0)") }
        var contests = [SegmentContest(), SegmentContest()]
        var decisions = [SegmentContest.Decision?](repeating: nil, count: 2)
        var standings: [SegmentClaim.Standing]
        var tunnels = [PathState.down, .down]
        var isRunning = [true, true]
        var claims = 0
        var announcedAgain = [0, 0]
        var now: UInt64 = 1_000_000_000

        init(hosts: [UInt16], machines: [Bool] = [true, true]) {
            standings = zip(machines, hosts).map { SegmentClaim.Standing(hasMachines: $0, hosts: $1) }
        }

        var yields: [Bool] { decisions.map { $0?.yields ?? false } }

        mutating func run(milliseconds: Int) {
            for _ in 0..<milliseconds / 50 {
                now += 50_000_000
                for side in 0..<2 where isRunning[side] { step(side) }
            }
        }

        private mutating func step(_ side: Int) {
            let rival = SegmentContest.Rival(paths[1 - side], isPreferred: side == 1, tunnel: tunnels[side])
            let standing = standings[side]
            let decision = contests[side].step(
                rivals: [rival], isWorking: true, isCarrier: tunnels[side] == .down, reach: standing, now: now)
            decisions[side] = decision
            if decision.announcesAgain { announcedAgain[side] += 1 }
            guard let claimed = decision.claim else { return }
            claims += 1
            let claim = SegmentClaim(cluster: 1, port: Wire.Tag(bits: 1), standing: claimed, yields: decision.yields)
            contests[1 - side].hear(claim, of: paths[side], now: now)
        }
    }

    @Test(
        arguments: [
            ([2, 1], [true, true], 1), ([1, 2], [true, true], 0), ([1, 1], [true, true], 1),
            ([2, 2], [true, true], 1),
            ([2, 1], [false, true], 0),
        ] as [([UInt16], [Bool], Int)])
    func `exactly one port yields, and the other announces again`(_ hosts: [UInt16], _ machines: [Bool], _ loser: Int) {
        var pair = Pair(hosts: hosts, machines: machines)
        pair.run(milliseconds: 150)
        for _ in 0..<100 {
            #expect(pair.yields == [loser == 0, loser == 1])
            pair.run(milliseconds: 50)
        }
        #expect(pair.announcedAgain[1 - loser] == 1)
        #expect(pair.decisions[1 - loser]?.yielding == [pair.paths[loser]])
        #expect(pair.decisions.allSatisfy { $0?.lost.isEmpty == true })
    }

    @Test func `a survivor waits a moment, never yields, and then claims once a second`() {
        var pair = Pair(hosts: [1, 1])
        pair.isRunning[0] = false
        pair.run(milliseconds: 150)
        #expect(pair.decisions[1]?.mayAnnounce == false)
        pair.run(milliseconds: 100)
        #expect(pair.decisions[1]?.mayAnnounce == true && pair.decisions[1]?.lost == [])
        pair.run(milliseconds: 1000)
        pair.claims = 0
        pair.run(milliseconds: 10_000)
        #expect(pair.yields == [false, false] && pair.decisions[1]?.lost == [pair.paths[0]] && pair.claims == 10)
    }

    @Test func `a port stops yielding when the other one dies`() {
        var pair = Pair(hosts: [2, 1])
        pair.run(milliseconds: 1000)
        pair.isRunning[0] = false
        pair.run(milliseconds: 650)
        #expect(pair.yields == [false, false] && pair.announcedAgain[1] == 2)
    }

    @Test func `a preferred port that yielded comes back three seconds after its tunnel`() {
        var pair = Pair(hosts: [1, 2])
        pair.run(milliseconds: 1000)
        // It reaches a third host first, which makes both equal.
        pair.standings[0].hosts = 2
        pair.run(milliseconds: 500)
        pair.tunnels = [.up, .up]
        pair.claims = 0
        pair.run(milliseconds: 2900)
        #expect(pair.yields == [true, false])
        pair.run(milliseconds: 200)
        #expect(pair.yields == [false, false] && pair.claims == 0)
    }

    @Test func `a host that starts yields to one that runs`() {
        var pair = Pair(hosts: [1, 1], machines: [true, false])
        pair.tunnels[0] = .unknown
        pair.run(milliseconds: 150)
        #expect(pair.yields == [true, false])
    }
}
