// SPDX-License-Identifier: Apache-2.0
import Datapath
import Fabric
import FlowState
import FlowTables
import Linux
import Simulation
import Synchronization
import Topology
import Wire

/// Answers to queries of tools.
extension Agent {
    @available(*, noasync)
    package func flows() -> [FlowReport] {
        ask { PacketThread.Message.report($0) }.flatMap(\.self)
    }

    /// Whether a flow would be decided differently now. Then it is wrong, or about to be replaced.
    @available(*, noasync)
    package func isStale(_ flow: FlowReport) -> Bool {
        ask { PacketThread.Message.check(flow.id, $0) }.contains(true)
    }

    @available(*, noasync)
    package func counters() -> AgentTotals { AgentTotals(threads: ask { PacketThread.Message.count($0) }) }

    /// Packets and bytes that each rule matched on this host.
    @available(*, noasync)
    package func rules() -> [RuleName: Amount] {
        ask { PacketThread.Message.rules($0) }.reduce([:]) { $0.merging($1, uniquingKeysWith: +) }
    }

    /// The counts of any port, of packets that came in on this host.
    @available(*, noasync)
    package func measures(of port: PortPath) -> [PortMeasure: Amount] {
        ask { PacketThread.Message.measures(of: .port(port), $0) }.reduce([:]) { $0.merging($1, uniquingKeysWith: +) }
    }

    /// One for each packet thread.
    @available(*, noasync)
    package func trafficLogs() -> [TrafficLog] { ask { PacketThread.Message.trafficLog($0) } }

    /// The datapath's ports, with the virtual ports that are bound to them.
    @available(*, noasync)
    package func ports() throws -> [PortReport] {
        let bound = control.withLock { control in
            Dictionary(control.numbers.map { ($0.value, $0.key) }, uniquingKeysWith: { a, _ in a })
        }
        return try datapath.ports().map { PortReport(status: $0, bound: bound[$0.number]) }
    }

    @available(*, noasync)
    package func bindings() -> [BindingReport] {
        control.withLock { control in
            control.topology.ports.bound(to: host).flatMap { interface, paths in
                paths.map { path in
                    BindingReport(
                        port: path, interface: interface, number: control.numbers[path],
                        problem: control.problems[path])
                }
            }
            .sorted { $0.port < $1.port }
        }
    }

    package func tunnels() -> [TunnelReport] { probedTunnels().filter(\.carries) }

    /// Also those that carry nothing while encryption is switched.
    package func probedTunnels() -> [TunnelReport] {
        prober.report().sorted { ($0.host, $0.remote) < ($1.host, $1.remote) }
    }

    /// Hosts that answer on no tunnel, and detours to those that answer on some tunnels only.
    package func reach() -> (dead: Set<String>, detours: [String: Detour]) { prober.reach() }

    /// The hosts that have answered on no tunnel for long enough to raise alarms.
    package func hostsWarrantingAlarms() -> Set<String> {
        let dead = reach().dead
        return dead.isEmpty ? [] : dead.subtracting(tunnels().filter { !$0.warrantsAlarm }.map(\.host))
    }

    /// Whether a host answers on no tunnel, but its failure isn't confirmed yet.
    package func isSuspected(host: String) -> Bool { !canReach(host: host) && !state.hasFailed(.host(host)) }

    /// Whether a host that hasn't failed was silent, or this node was stalled, at any time within the last `nanoseconds`.
    ///
    /// - Parameter host: `nil` for any host.
    package func wasInterrupted(toward host: String?, within nanoseconds: UInt64) -> Bool {
        let now = monotonicNanoseconds()
        if stalls.duration(within: nanoseconds, now: now) > 0 { return true }
        let isSilent = host.map(isSuspected(host:)) ?? state.suspectsAnyHost
        return isSilent || prober.wasInterrupted(host, within: nanoseconds, now: now)
    }

    package var stalls: StallLog { prober.stalls }

    /// The reason why a tunnel port is missing; `nil` if none is.
    package var tunnelProblem: String? { control.withLock { $0.tunnelProblem } }

    /// The reason why a rate limit isn't enforced; `nil` if all are.
    package var meterProblem: String? { control.withLock { $0.meterProblem } }

    /// The reason why a guaranteed rate isn't enforced; `nil` if all are.
    package var queueProblem: String? { control.withLock { $0.queueProblem } }

    /// The reason why copies of a mirror aren't sent; `nil` if all are.
    package var collectorProblem: String? { control.withLock { $0.collectorProblem } }

    /// Simulates a packet as if it had arrived at a port of this host, and records each step. Nothing is sent.
    ///
    /// - Returns: `nil` if the topology has no such port.
    @available(*, noasync)
    package func trace(_ frame: [UInt8], at path: PortPath) -> Verdict? {
        let (fabric, scope, mtus) = control.withLock { ($0.fabric, $0.tracking.scope, $0.mtus.effective) }
        guard let port = fabric.port(path) else { return nil }
        var simulator = Simulator(fabric: fabric, state: state, scope: scope, egressMTUs: mtus)
        frame.withUnsafeBytes { bytes in
            var layout = PacketLayout()
            let key = FlowKey(parsing: bytes.bytes, layout: &layout)
            let length = layout.networkLength > 0 ? layout.networkLength : max(0, bytes.count - Int(layout.network))
            simulator.trace(
                SimulatedPacket(key: key, layout: layout, bytes: bytes.bytes, length: length), at: port,
                recent: state.shortages.recent)
        }
        return simulator.verdict
    }

    func ask<Answer: Sendable>(_ message: (BlockingPromise<Answer>) -> PacketThread.Message) -> [Answer] {
        let threads = control.withLock { $0.threads }
        let replies = threads.map { thread in
            let reply = BlockingPromise<Answer>()
            thread.post(message(reply))
            return reply
        }
        datapath.wake()
        return replies.map { $0.take() }
    }
}
