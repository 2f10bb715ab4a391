// SPDX-License-Identifier: Apache-2.0
import Datapath
import FlowTables
import Testing
import Wire

@testable import Agent

@Suite struct NeighborQueueTests {
    private let port = Wire.Tag(bits: 9)
    private func query(_ number: UInt32) -> NeighborQueue.Query {
        .init(address: IPAddress(IPv4Address(bits: number)), port: port)
    }
    private let parked = NeighborQueue.Parked(
        packet: OwnedPacket(bytes: [1]), origin: .ingress(Wire.Tag(bits: 1)))

    @Test func `a packet waits until its neighbor is known`() {
        var queue = NeighborQueue()
        let answer1 = queue.park(parked, for: query(1), now: 0)
        #expect(answer1)
        let answer2 = queue.park(parked, for: query(1), now: 0)
        #expect(answer2)
        #expect(queue.take([.neighbor(query(2).address, port: port)]).isEmpty)
        #expect(queue.take([.neighbor(query(1).address, port: port)]).count == 2)
        #expect(queue.count == 0)
    }

    @Test func `the neighbor is asked again and again, then given up`() {
        var queue = NeighborQueue()
        _ = queue.park(parked, for: query(1), now: 0)
        let answer3 = queue.shouldAsk(query(1))
        #expect(answer3)
        _ = queue.park(parked, for: query(1), now: 0)
        let answer4 = queue.shouldAsk(query(1))
        #expect(!answer4)
        var asked = 0
        var now: UInt64 = 0
        while true {
            now += AgentLimits.askIntervalNanoseconds
            #expect(queue.due(now: now - 1).isEmpty)
            guard let due = queue.due(now: now).first else { break }
            switch due {
            case .ask(let query):
                asked += 1
                #expect(query == self.query(1))
                continue
            case .unreachable(_, let packets): #expect(packets.count == 2)
            }
            break
        }
        // The first question was asked when the packet was parked.
        #expect(asked == AgentLimits.asks - 1)
        #expect(queue.count == 0)
    }

    @Test func `neither one neighbor nor all of them hold more packets than they may`() {
        var queue = NeighborQueue()
        let first = (0..<100).count { _ in queue.park(parked, for: query(0), now: 0) }
        #expect(first == AgentLimits.parkedPerNeighbor)
        for number in 1...200 as ClosedRange<UInt32> {
            for _ in 0..<20 { _ = queue.park(parked, for: query(number), now: 0) }
        }
        #expect(queue.count == AgentLimits.parkedPerThread)
        #expect(queue.takeAll().count == AgentLimits.parkedPerThread)
        #expect(queue.count == 0)
    }

    @Test func `a scan of addresses behind one router port leaves room for the other ports`() {
        var queue = NeighborQueue()
        let watched = (0..<10_000 as Range<UInt32>).count { queue.watch(query($0), now: 0) }
        #expect(watched == AgentLimits.queriesPerPort)
        let other = NeighborQueue.Query(address: query(1).address, port: Wire.Tag(bits: 10))
        let answer5 = queue.park(parked, for: other, now: 0)
        #expect(answer5)
        #expect(queue.queryCount == AgentLimits.queriesPerPort + 1)
        // What is given up makes room again.
        for second in 1...AgentLimits.asks + 1 {
            _ = queue.due(now: UInt64(second) * AgentLimits.askIntervalNanoseconds)
        }
        #expect(queue.queryCount == 0)
        let answer6 = queue.watch(query(20_000), now: 0)
        #expect(answer6)
    }
}
