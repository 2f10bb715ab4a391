// SPDX-License-Identifier: Apache-2.0
import ArgumentParser
import ClusterSimulation
import Consensus
import Encryption
import FoundationEssentials
import Glibc

/// Lives of simulated clusters, one a seed.
@main
struct SimCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "selvage-sim", abstract: "Live the lives of simulated clusters; each seed is one.")

    @Flag(help: "Lives of clusters that carry connections, instead of those that agree on what is drawn.") var flows =
        false
    @Flag(help: "Lives of hosts that exchange the keys of their tunnels.") var keys = false
    @Flag(help: "Lives of machines whose connections the datapaths track.") var tracking = false
    @Flag(help: "What a cluster of very many hosts costs, by --hosts, --rate, --seconds, --loss and --connections.")
    var scale = false
    @Option(help: "With --scale: new connections a second, of all hosts.") var rate = 10_000.0
    @Option(help: "With --scale: for how long.") var seconds = 1.0
    @Option(help: "With --scale: the part of the datagrams that is lost.") var loss = 0.001
    @Option(help: "With --scale: connections in a table.") var connections = 1_000_000
    @Option(help: "With --flows: how many hosts each cluster has; the seed says, unless given.") var hosts: Int?
    @Option(help: "Simulate packets instead, for Tests/System/Floors: bridge, routers or stateful.")
    var packets: PacketRun.Kind?
    @Option(help: "With --packets or --grow: how many.") var count = 1000
    @OptionGroup var growth: GrowthRun
    @Option(help: "How many lives.") var seeds: UInt64 = 1000
    @Option(help: "The first seed.") var from: UInt64 = 1
    @Option(help: "Lives at a time.") var threads = 2
    @Option(help: "Tell one life in full.") var replay: UInt64?
    @Option(help: "With --replay: a connection to tell of at every turn. CLIENT:PORT (--flows) or PORT (--tracking).")
    var watch: String?
    @Option(
        help:
            "A bug to put in: \((Fault.allCases.map(\.rawValue) + FlowWorld.Bug.allCases.map(\.rawValue)).joined(separator: ", "))."
    )
    var fault: [String] = []
    @Flag(help: "Put in one bug after the other: each has to show in the life where it was found.") var mutants = false
    @Flag(help: "With --mutants: search for the first life that shows it.") var search = false
    @Flag(help: "With --tracking: few clients and source ports, and no intruders, so that connections meet more often.")
    var dense = false
    @Flag(help: "With --tracking: announced VIPs and three uplinks, whose clients change between edges.") var edges =
        false
    @Flag(help: "With --tracking: paused and starved nodes, and brief total loss.") var stalls = false
    @Flag(help: "With --tracking: print a hash of each seed's packets, to compare two builds.") var digests = false

    @Option(help: "Perform a file of Tests/Simulation/Scenarios.") var scenario: String?
    @Flag(help: "With --tracking and --replay, or --scenario: print a short scenario that fails too.") var shrink =
        false

    private var watched: (client: Int, port: UInt16)? {
        let parts = watch?.split(separator: ":") ?? []
        guard parts.count == 2, let client = Int(parts[0]), let port = UInt16(parts[1]) else { return nil }
        return (client, port)
    }

    /// What a life came to.
    typealias Outcome = (violation: String?, counts: [String: Int])

    private func trackingWorld(_ seed: UInt64, _ faults: [String], tells: Bool) -> TrackingWorld {
        let world = TrackingWorld(
            seed: seed, bug: faults.first.flatMap(TrackingWorld.Bug.init), hasEdges: edges,
            watchedPort: watch.flatMap { UInt16($0) }, say: tells ? { print($0) } : nil)
        (world.isDense, world.hasStalls) = (dense, stalls)
        return world
    }

    /// Prints the shortest scenario that it finds for the failure of a seed or of a file.
    private func printShrunk() throws {
        var long = try scenario.map(Self.readScenario)
        if tracking, let replay, case let world = trackingWorld(replay, [], tells: false), world.live() != nil {
            long = world.scenario
        }
        guard let short = long.flatMap(ScenarioShrinker.shrink) else {
            throw ValidationError("--shrink needs --tracking with --replay, or --scenario, and a packet that fails")
        }
        print(short)
    }

    private static func readScenario(_ path: String) throws -> Scenario {
        Scenario(try String(contentsOfFile: path, encoding: .utf8))
    }

    private func live(_ seed: UInt64, _ faults: [String], tells: Bool = false) -> Outcome {
        let say: @Sendable (String) -> Void = { if tells { print($0) } }
        if tracking {
            let world = trackingWorld(seed, faults, tells: tells)
            return (world.live(), world.counts)
        }
        if keys {
            let world = KeyWorld(seed: seed, mutation: faults.first.flatMap(KeyExchange.Mutation.init), say: say)
            return (world.live(), world.counts)
        }
        if flows {
            let world = FlowWorld(seed: seed, hosts: hosts, bugs: Set(faults.compactMap(FlowWorld.Bug.init)), say: say)
            world.watched = watched
            let violation = world.live()
            return (violation, world.counts)
        }
        let outcome = World(seed: seed, faults: Set(faults.compactMap(Fault.init)), say: say).live()
        return (outcome.violation, outcome.counts)
    }

    func run() async throws {
        // A life is the same each time it is lived only if sets and dictionaries are.
        if getenv("SWIFT_DETERMINISTIC_HASHING") == nil {
            setenv("SWIFT_DETERMINISTIC_HASHING", "1", 1)
            var arguments = CommandLine.arguments.map { strdup($0) } + [nil]
            execv("/proc/self/exe", &arguments)
        }
        if let file = growth.grow { return try growth.run(file, size: count) }
        if shrink { return try printShrunk() }
        if let scenario {
            let failure = try Self.readScenario(scenario).check(watching: watch.flatMap { UInt16($0) }) { print($0) }
            print(failure.map { "failed: \($0)" } ?? "all is well")
            if failure != nil { throw ExitCode(1) }
            return
        }
        if let packets { return try PacketRun(kind: packets, count: count).run() }
        if scale {
            try Scale(hosts: hosts ?? 1000, rate: rate, seconds: seconds, loss: loss, connections: connections).run()
            return
        }
        var known = flows ? FlowWorld.Bug.allCases.map(\.rawValue) : Fault.allCases.map(\.rawValue)
        if keys { known = KeyExchange.Mutation.allCases.map(\.rawValue) }
        if tracking { known = TrackingWorld.Bug.allCases.map(\.rawValue) }
        for name in fault where !known.contains(name) { throw ValidationError("no such bug: \(name)") }
        if let watch, replay == nil || !(flows && watched != nil || tracking && UInt16(watch) != nil) {
            throw ValidationError("--watch needs --replay, and CLIENT:PORT with --flows or PORT with --tracking")
        }
        if tracking, digests {
            for seed in from..<from + seeds {
                let world = trackingWorld(seed, fault, tells: false)
                let result = world.live() == nil ? "passed" : "failed"
                print("seed \(seed): \(String(world.packetDigest, radix: 16)), \(result)")
            }
            return
        }
        if let replay {
            let outcome = live(replay, fault, tells: true)
            print(outcome.violation.map { "seed \(replay): \($0)" } ?? "seed \(replay): all is well")
            for (name, count) in outcome.counts.sorted(by: { $0.key < $1.key }) { print("  \(name): \(count)") }
            if outcome.violation != nil { throw ExitCode(1) }
            return
        }
        if mutants {
            var isAllFound = true
            let seldom = Fault.seldom.map(\.rawValue)
            for name in known where flows || !seldom.contains(name) {
                if !search, let seed = Self.foundSeeds[name], let violation = live(seed, [name]).violation {
                    print("\(name): seed \(seed), \(violation.prefix(90))")
                    continue
                }
                let found = await lives([name], stopsAtFirst: true)
                print(
                    found.first.map { "\(name): seed \($0.seed), \($0.violation.prefix(90))" } ?? "\(name): NOT FOUND")
                if let seed = found.first?.seed, seed != Self.foundSeeds[name] {
                    print("    Tests/Simulation/SimCommand/FoundSeeds.swift: write \(seed)")
                }
                if found.isEmpty { isAllFound = false }
            }
            if !isAllFound { throw ExitCode(1) }
            return
        }
        let found = await lives(fault, tellsCounts: true)
        for failure in found.prefix(5) {
            let kind = tracking ? " --tracking" : keys ? " --keys" : flows ? " --flows" : ""
            let variants = (dense ? " --dense" : "") + (edges ? " --edges" : "") + (stalls ? " --stalls" : "")
            let mode = kind + variants + (hosts.map { " --hosts \($0)" } ?? "")
            print(
                "seed \(failure.seed): \(failure.violation)\n    .build/release/selvage-sim\(mode) --replay \(failure.seed)"
            )
        }
        if !found.isEmpty { throw ExitCode(1) }
    }

    struct Failure: Sendable {
        var seed: UInt64
        var violation: String
    }

    /// Lives from `from` on until one fails or all are lived.
    private func lives(_ faults: [String], tellsCounts: Bool = false, stopsAtFirst: Bool = false) async -> [Failure] {
        let (from, seeds, threads) = (from, seeds, UInt64(threads))
        return await withTaskGroup(of: ([Failure], [String: Int], UInt64).self) { group in
            for thread in 0..<threads {
                group.addTask {
                    var counts: [String: Int] = [:]
                    var lived: UInt64 = 0
                    for seed in stride(from: from + thread, to: from + seeds, by: Int(threads)) {
                        let outcome = live(seed, faults)
                        lived += 1
                        counts.merge(outcome.counts, uniquingKeysWith: +)
                        if let violation = outcome.violation {
                            return ([Failure(seed: seed, violation: violation)], counts, lived)
                        }
                        if Task.isCancelled { break }
                    }
                    return ([], counts, lived)
                }
            }
            var failures: [Failure] = []
            var counts: [String: Int] = [:]
            var lived: UInt64 = 0
            for await (failed, counted, number) in group {
                failures += failed
                if stopsAtFirst, !failed.isEmpty { group.cancelAll() }
                counts.merge(counted, uniquingKeysWith: +)
                lived += number
            }
            if tellsCounts {
                print(
                    "\(lived) lives: "
                        + counts.sorted { $0.key < $1.key }.map { "\($0.key) \($0.value)" }.joined(separator: ", "))
            }
            return failures.sorted { $0.seed < $1.seed }
        }
    }
}
