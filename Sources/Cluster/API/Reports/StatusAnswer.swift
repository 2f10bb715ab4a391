// SPDX-License-Identifier: Apache-2.0
import Agent
import Datapath
import Endpoints
import Glibc
import Netlink
import Store
import Topology

/// Status of a node.
package struct StatusAnswer: Codable, Sendable {
    package var host: String
    /// Topology revision that the node forwards by.
    package var revision: UInt64
    /// Seconds without a leader: the topology may be stale. `nil` if there is a leader.
    package var staleSeconds: Double?
    /// `kernel` or `userspace`.
    package var datapath: String
    /// Process id in the node's own PID namespace.
    package var processID: Int32
    package var uptimeSeconds: Double
    package var ports: [Binding]
    /// Interfaces that were bound to a port, and stay closed to the host. Nodes before 0.4.0 have no such list.
    package var closed: [ClosedInterface]?
    /// Current problems, for display.
    package var problems: [String]
    /// Those of the problems that are alarms, for programs. Nodes before 0.4.0 have no such list.
    package var alarms: [RaisedAlarm]?
    /// Risks that an operator may have chosen. They are no problems.
    package var warnings: [String]?

    /// An ``Alarm``. Its kind is text, because newer nodes may have more kinds.
    package struct RaisedAlarm: Codable, Sendable {
        package var kind: String
        package var subject: String
        package var cause: String
        package var remedy: String
    }

    /// An interface that is closed to its host.
    package struct ClosedInterface: Codable, Sendable {
        package var interface: String
        /// The port that had it last, if that is known.
        package var port: String?
    }

    /// A virtual port that belongs on this host.
    package struct Binding: Codable, Sendable {
        package var port: String
        package var interface: String
        package var isBound: Bool
        package var problem: String?
        /// The reason why frames of the port's machine are dropped, if they are.
        package var warning: String?
        /// `disabled` or `link down`; `nil` if the port can carry packets.
        package var state: String?
    }
}

extension StatusAnswer {
    /// - Parameter replica: `nil` while the node stops.
    @available(*, noasync)
    init(_ node: any ReportSource, _ replica: ReplicaStatus?) {
        let agent = node.agent
        let datapathPorts = Result { try agent.ports() }
        let ofSources = node.machineProblems.merging(agent.spoofedSources()) { _, dropped in dropped }
        let ofPorts = ((try? datapathPorts.get()) ?? []).compactMap { port in
            port.bound.flatMap { path in port.status.warning.map { (path, $0) } }
        }
        let warnings = ofSources.merging(Dictionary(ofPorts) { first, _ in first }) { "\($0); \($1)" }
        (host, revision, staleSeconds) = (agent.host, node.revision, replica?.leaderlessSeconds)
        (datapath, processID, uptimeSeconds) = (agent.datapath.kind.rawValue, getpid(), node.uptimeSeconds)
        let down = Set(((try? RouteNetlink().links()) ?? []).filter { $0.flags & UInt32(IFF_RUNNING) == 0 }.map(\.name))
        let topology = agent.topology
        ports = agent.bindings().map {
            Binding(
                port: $0.port.description, interface: $0.interface, isBound: $0.number != nil, problem: $0.problem,
                warning: warnings[$0.port],
                state: topology.ports[$0.port]?.isEnabled == false
                    ? "disabled" : down.contains($0.interface) ? "link down" : nil)
        }
        problems = warnings.sorted { $0.key < $1.key }.map { "\($0.key): \($0.value)" }
        problems += [agent.tunnelProblem, agent.meterProblem, agent.queueProblem, agent.collectorProblem].compactMap(
            \.self)
        closed = agent.closedInterfaces().sorted { $0.key < $1.key }.map {
            ClosedInterface(interface: $0.key, port: $0.value.isEmpty ? nil : $0.value)
        }
        problems += agent.boundaryProblems
        if case .failure(let error) = datapathPorts { problems.append("the datapath doesn't answer: \(error)") }
        let raised = node.replica.alarms.all
        problems += raised.map(\.text)
        alarms = raised.map {
            RaisedAlarm(kind: $0.kind.rawValue, subject: $0.subject, cause: $0.cause, remedy: $0.remedy)
        }
        self.warnings = topology.tunnelWarnings(at: agent.host)
        guard staleSeconds != nil else { return }
        let nodes = node.replica.state.nodes
        for peer in replica?.peers ?? [] {
            if let problem = peer.problem {
                problems.append("can't reach \(nodes[peer.id]?.name ?? "a node"): \(problem)")
            }
        }
    }
}
