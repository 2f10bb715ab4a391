// SPDX-License-Identifier: Apache-2.0
import ArgumentParser
import Fabric
import Fields
import Glibc
import Machines
import Manifest
import Reachability
import Simulation
import TestSupport
import Topology
import Wire

/// Validates, compiles, analyzes and simulates one grown topology, for `Tests/System/Floors/test_growth.py`.
struct GrowthRun: ParsableArguments {
    @Option(help: "Grow the objects of this manifest instead. Without --case, list the cases.") var grow: String?
    @Option(name: .customLong("case"), help: "With --grow: what to grow.") var name: String?
    @Option(help: "With --grow: the phase whose instructions callgrind counts.") var phase: String?

    /// Prints `NAME VALUE` lines: the CPU time of each phase in nanoseconds, and sizes in bytes.
    func run(_ file: String, size: Int) throws {
        let sample = try ManifestReader.read(path: file).topology
        let cases = GrowthCase.all(in: sample)
        guard let name else { return print(Set(cases.map(\.name)).sorted().joined(separator: "\n")) }
        // Valid input reaches all phases. Invalid input still must be refused quickly.
        let variants = cases.filter { $0.name == name }.flatMap(\.variants)
        let valid = variants.prefix(40).first { grow in
            func size(_ count: Int) -> Int? {
                let objects = grow(count)
                return write(objects, to: sample).map { topology in
                    objects.compactMap { topology[$0.key] }.map(bytes).reduce(0, +)
                }
            }
            return size(36).map { $0 > size(2) ?? .max } ?? false
        }
        guard let objects = (valid ?? variants.first)?(size) else { throw ValidationError("there is no case \(name)") }
        guard var topology = measure("validate", { write(objects, to: sample) }) else { return }
        print("stored", objects.filter { $0.key.tenant != nil }.compactMap { topology[$0.key] }.map(bytes).max() ?? 0)
        print(
            "charged",
            objects.compactMap { topology[$0.key]?.quotaBytes }.reduce(0, +) + 256
                * sample.tenants.reduce(0) {
                    $0 + max(0, topology.usage(.entries, of: $1) - sample.usage(.entries, of: $1))
                })

        TunnelKeys.assign(&topology)
        let fabric = measure("compile") {
            _ = TopologyDifference(from: sample, to: topology).tags(from: sample, to: topology)
            return Fabric(topology.withOutside(on: "h1"), localHost: "h1")
        }
        measure("preview") {
            let keys = objects.map(\.key)
            for key in keys { _ = ObjectChange(key: key, before: sample[key], after: topology[key]).lines }
            _ = topology.warnings(of: Set(keys.compactMap(\.tenant))) + topology.shadowedRules(in: keys)
            _ = topology.unknownNames(besides: sample)
        }
        // A viewer may preview any tenant's manifest, and nothing of it is stored or charged.
        measure("view") {
            let keys = objects.map(\.key)
            var plan = Plan(
                from: sample, to: topology, tenants: Set(keys.compactMap(\.tenant)),
                others: Set(keys.filter { $0.tenant == nil }))
            plan.ignoreSecrets(in: sample)
        }
        _ = measure("impact") { Impact(of: objects.map(\.key), from: sample, to: topology, viewer: nil) { _ in [] } }
        let workloads = sample.ports.values.filter { $0.kind == .bridge && $0.addresses.first?.address.family == .ipv4 }
            .sorted { $0.path < $1.path }
        measure("simulate") { simulate(between: workloads, fabric) }
        let own = workloads.filter { $0.key.tenant == objects[0].key.tenant }
        guard let first = own.first, let last = own.last else { return }
        _ = measure("analyze") { ReachAnswer(from: .port(first.path), to: .port(last.path), in: topology) }
    }

    /// `nil` if the change is refused. These are the checks of the Raft log, so the result may be stored in a cluster.
    private func write(_ objects: GrowthCase.Objects, to sample: Topology) -> Topology? {
        var topology = sample
        let reading = Reading(.api)
        for (key, value) in objects { topology[key] = TopologyObject(key, from: value, reading, in: sample) }
        return reading.mistakes.isEmpty
            && objects.allSatisfy { topology[$0.key]?.as(Router.self)?.oversizeProblem == nil }
            && topology.problems(after: TopologyDifference(from: sample, to: topology)).isEmpty ? topology : nil
    }

    private func bytes(of object: TopologyObject) -> Int {
        var out = ByteWriter()
        object.encode(&out)
        return out.bytes.count
    }

    /// A TCP SYN between each pair of workloads: directly, by each router, and flooded.
    private func simulate(between workloads: [Port], _ fabric: Fabric) {
        var simulator = Simulator(fabric: fabric, state: EmptyFlowState())
        var layout = PacketLayout()
        layout.networkLength = 20
        for client in workloads {
            guard let port = fabric.port(client.path) else { continue }
            let ports = fabric.topology.ports
            let gateways = ports.linked(of: client.path.device).compactMap { $0.peer.flatMap { ports[$0]?.mac } }
            for server in workloads {
                for mac in [server.mac, .broadcast] + gateways {
                    var key = FlowKey()
                    let (source, destination) = (client.addresses[0].address, server.addresses[0].address)
                    (key.etherSource, key.etherDestination, key.etherType) = (client.mac, mac, EtherType.ipv4)
                    (key.ipSourceWords, key.ipDestinationWords) = ((source.high, 0), (destination.high, 0))
                    (key.ipProtocol, key.ipTTL, key.tcpFlags) = (IPProtocol.tcp, 64, TCPFlags.syn)
                    (key.sourcePort, key.destinationPort) = (40_000, 80)
                    simulator.simulate(SimulatedPacket(key: key, layout: layout, bytes: RawSpan(), length: 0), at: port)
                }
            }
        }
    }

    private func measure<Result>(_ name: String, _ work: () -> Result) -> Result {
        if name == phase { countInstructions { withExtendedLifetime(work()) {} } }
        let start = cpuNanoseconds()
        defer { print(name, cpuNanoseconds() - start) }
        return work()
    }
}

/// callgrind collects only below this function.
@inline(never) @_optimize(none)
private func countInstructions(_ work: () -> Void) {
    work()
    _exit(0)
}

/// The thread's clock, because that of a process with a CPU limit advances only in ticks.
private func cpuNanoseconds() -> Int {
    var time = timespec()
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time)
    return time.tv_sec * 1_000_000_000 + time.tv_nsec
}
