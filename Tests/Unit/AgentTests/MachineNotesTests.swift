// SPDX-License-Identifier: Apache-2.0
import Synchronization
import Testing
import Topology
import Wire

@testable import Agent

@Suite struct MachineNotesTests {
    private let one = PortPath("t/b/one")
    private let two = PortPath("t/b/two")

    @Test func `a port has one new MAC a second, and the last one isn't lost`() throws {
        let (one, two) = (try #require(one), try #require(two))
        let calls = Mutex(0)
        let notes = MachineNotes { calls.withLock { $0 += 1 } }
        let macs = (1...4).map { MACAddress(bits: $0) }
        let second: UInt64 = 1_000_000_000
        notes.note(macs[0], at: one, now: second)
        #expect(notes.take(now: second) == [one: macs[0]])
        // A machine that changes its MAC with each frame wakes nobody.
        for mac in macs { notes.note(mac, at: one, now: second + 1) }
        #expect(calls.withLock { $0 } == 1)
        notes.note(macs[1], at: two, now: second + 2)
        #expect(calls.withLock { $0 } == 2)
        #expect(notes.take(now: second + 3) == [two: macs[1]])
        #expect(notes.hasNews)
        #expect(notes.take(now: 2 * second) == [one: macs[3]])
        #expect(!notes.hasNews)
    }
}
