// SPDX-License-Identifier: Apache-2.0
import Fields
import Machines
import Neutron
import TestSupport
import Testing
import Topology

/// Workers of the driver that read a changing database, and whose requests arrive in any order.
struct MirrorRaceTests {
    /// The loop of `settle` in mirror.py. A step either reads or sends.
    private struct Worker {
        /// `nil`: a comparison of all.
        var ids: [String]?
        var reading: [Value]?
        var seen: Value = [:]
    }

    private var database: [String: Value] = [:]
    private var topology = Topology()
    private var workers: [Worker] = []

    private var copy: [String: Bool] { topology.bridges.values.reduce(into: [:]) { $0[$1.path.name] = $1.isEnabled } }
    private var truth: [String: Bool] { database.mapValues { $0["admin_state_up"] == true } }

    private func id(_ number: Int) -> String { "7f7e8a30-1111-4222-8333-00000000\(1000 + number)" }

    private mutating func set(_ id: String, isUp: Bool, revision: Int) {
        database[id] = ["id": .string(id), "admin_state_up": .boolean(isUp), "revision_number": .integer(revision)]
    }

    private mutating func step(_ place: Int) throws {
        let worker = workers[place]
        guard let items = worker.reading else {
            return workers[place].reading = (worker.ids ?? database.keys.sorted()).compactMap { database[$0] }
        }
        var request = NeutronRequest("POST", "mirror")
        let filter: Value = worker.ids.map { ["id": .array($0.map(Value.string))] } ?? [:]
        request.body = [
            "seen": worker.seen, "scopes": [["collection": "networks", "filter": filter, "items": .array(items)]],
        ]
        var edit = TopologyEdit(topology)
        let answer = try request.answer(&edit).body
        topology = edit.topology
        let again = answer?["again"]?["networks"]?.items.compactMap(\.text) ?? []
        workers[place] = Worker(ids: again, seen: answer?["seen"] ?? [:])
        if again.isEmpty { workers.remove(at: place) }
    }

    @Test(arguments: 0..<50)
    mutating func `the copy ends equal to the database, and never loses a resource that exists`(_ round: Int) throws {
        var random = SeededRandom(seed: SeededRandom.seed &+ UInt64(round))
        let note: Comment = "seed \(SeededRandom.seed)"
        for time in 0..<2000 {
            if time < 60, Bool.random(using: &random) {
                let old = database.keys.sorted().randomElement(using: &random)
                let subject = Int.random(in: 0..<4, using: &random) == 0 ? id(time) : old ?? id(time)
                set(subject, isUp: .random(using: &random), revision: time)
                if Int.random(in: 0..<6, using: &random) == 0 { database[subject] = nil }
                workers.append(Worker(ids: [subject]))
            }
            if time == 10 { workers.append(Worker()) }
            guard let place = workers.indices.randomElement(using: &random) else { continue }
            let before = copy
            try step(place)
            try #require(before.keys.allSatisfy { copy[$0] != nil || database[$0] == nil }, note)
        }
        #expect(workers.isEmpty && copy == truth, note)
    }

    @Test mutating func `an older revision replaces a newer one only if it is read again`() throws {
        set(id(0), isUp: false, revision: 5)
        workers = [Worker()]
        for _ in 1...6 { try step(0) }
        set(id(0), isUp: true, revision: 4)
        workers = [Worker(ids: [id(0)])]
        for _ in 1...2 { try step(0) }
        #expect(copy == [id(0): false])
        for _ in 1...2 { try step(0) }
        #expect(copy == truth)
    }
}
