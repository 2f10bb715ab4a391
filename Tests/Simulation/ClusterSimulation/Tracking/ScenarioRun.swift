// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// Performs the lines of a scenario on a ``TrackingCluster``, and checks each packet.
///
/// The rules:
/// - Every packet of an allowed connection arrives, always at the same server and with the same header.
/// - Its sender has to repeat it only if the network lost something, or while nodes are down or disagree about the topology.
/// - No packet reaches a third party, a closed port or another tenant.
/// - An ICMP error leaves its connection on the fast path.
///
/// ``ConnectionJudge`` knows the exemptions from the first two.
final class ScenarioRun {
    /// A packet that didn't arrive as it should. Its connection takes no further part.
    struct Failure {
        /// The index of its line.
        var line: Int
        var text: String
        var exemption: Exemption?
    }

    /// A tuple within a tenant. Both tenants use the same addresses.
    struct TenantTuple: Hashable {
        var tenant: String
        var tuple: ConnectionTuple

        init(_ port: PortPath, _ tuple: ConnectionTuple) { (tenant, self.tuple) = (port.device.tenant, tuple) }
    }

    let cluster: TrackingCluster
    let ports: TrackingPorts
    private let say: ((String) -> Void)?
    /// The source port of a connection whose state is printed whenever it changes.
    var watchedPort: UInt16?
    private var toldState: [String] = []

    /// The lines so far, and when each began.
    private(set) var lines: [(text: String, start: UInt64)] = []
    private(set) var failures: [Failure] = []
    var counts: [String: Int] = [:]

    var connections: [String: SimulatedConnection] = [:]
    /// The connections that have failed or have lost a workload. Their further lines are skipped.
    var abandoned: Set<String> = []
    /// The last connection that has ended with each tuple of a client, and the tuples that servers have seen.
    var ended: [TenantTuple: ConnectionJudge] = [:]
    var deliveredTuples: Set<TenantTuple> = []

    /// The port number that security groups allow.
    var openPort: UInt16 = 80
    var capturedPort: PortPath?
    var downtime = Downtime()
    /// Until then, a sender may have to repeat a packet.
    var unsteadyUntil: UInt64 = 0
    /// A flush lasts until its node's next step.
    var lastFlush: (host: String, end: UInt64)?

    /// - Parameter seed: decides the network's delays and losses.
    init(hasEdges: Bool, seed: UInt64, bug: TrackingWorld.Bug? = nil, say: ((String) -> Void)? = nil) {
        let topology = hasEdges ? Self.networkWithEdges : Self.plainNetwork
        ports = TrackingPorts(topology)
        cluster = TrackingCluster(topology, bug: bug, seed: ~seed)
        self.say = say
    }

    private static let plainNetwork = TrackingNetwork.topology(open: 80)
    private static let networkWithEdges = TrackingNetwork.topology(open: 80, hasEdges: true)

    func perform(_ text: String) throws(ScenarioError) {
        lines.append((text, cluster.now))
        tell(text)
        var line = ScenarioLine(text)
        switch line.verb {
        case "connect": try connect(&line)
        case "request", "reply", "icmp", "forget":
            let name = try line.word()
            if abandoned.contains(name) { return }
            try continueConnection(name, &line)
        case "intrude", "stray": try sendForged(&line)
        default: try performEvent(&line)
        }
        try line.requireEnd()
        tellState()
    }

    func port(_ option: String, in line: inout ScenarioLine) throws(ScenarioError) -> PortPath {
        guard let port = try line.option(option, { ports[$0] }) else { throw ScenarioError("\(option)= is missing") }
        return port
    }

    func require(_ holds: Bool, _ text: @autoclosure () -> String) {
        if !holds { failures.append(Failure(line: lines.count - 1, text: text())) }
    }

    /// Gives up a connection whose packet didn't arrive as it should.
    func fail(_ name: String, _ exemption: Exemption?, _ text: String) {
        failures.append(Failure(line: lines.count - 1, text: text, exemption: exemption))
        if let exemption { counts["exempt because \(exemption.rawValue)", default: 0] += 1 }
        tell("  \(name) has failed" + (exemption.map { ", but \($0.rawValue)" } ?? ""))
        abandon(name)
    }

    func abandon(_ name: String) {
        end(name)
        abandoned.insert(name)
    }

    func end(_ name: String) {
        guard let connection = connections.removeValue(forKey: name) else { return }
        ended[TenantTuple(connection.client, connection.tuple)] = connection.judge
    }

    func tell(_ text: @autoclosure () -> String) { say?(text()) }

    func tellState() {
        guard let state = watchedPort.map(cluster.describeState) else { return }
        for line in toldState where !state.contains(line) { tell("    - \(line)") }
        for line in state where !toldState.contains(line) { tell("    + \(line)") }
        toldState = state
    }
}
