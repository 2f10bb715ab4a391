// SPDX-License-Identifier: Apache-2.0
import Agent
import Answers
import Datapath
import Endpoints
import Glibc
import Netlink
import Store
import Topology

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
        self.init(
            host: agent.host, revision: node.revision, staleSeconds: replica?.leaderlessSeconds,
            datapath: agent.datapath.kind.rawValue, processID: getpid(), uptimeSeconds: node.uptimeSeconds, ports: [],
            problems: [])
        crashes = node.crashes
        let links = (try? LinkCache.links()) ?? []
        let down = Set(links.filter { $0.flags & UInt32(IFF_RUNNING) == 0 }.map(\.name))
        let topology = agent.topology
        let drained = topology.hosts.values.filter(\.isDrained).map(\.name).sorted()
        drainedHosts = drained.isEmpty ? nil : drained
        // The node creates egress links itself, and raises an alarm if it can't.
        let bindings = agent.bindings().filter { binding in
            !binding.port.isOutside || links.contains { $0.name == binding.interface }
        }
        ports = bindings.map {
            Binding(
                port: $0.port.description, interface: $0.interface, isBound: $0.number != nil, problem: $0.problem,
                warning: warnings[$0.port],
                state: topology.ports[$0.port]?.isEnabled == false
                    ? BindingState.disabled.rawValue
                    : down.contains($0.interface) ? BindingState.linkDown.rawValue : nil)
        }
        awaited = ((try? datapathPorts.get()) ?? []).compactMap(\.bound).filter { path in
            topology.ports[path]?.next.map { $0.host == agent.host && !down.contains($0.interface) } ?? false
        }.map(\.description)
        problems = warnings.sorted { $0.key < $1.key }.map { "\($0.key): \($0.value)" }
        problems += [agent.tunnelProblem, agent.meterProblem, agent.queueProblem, agent.collectorProblem].compactMap(
            \.self)
        closed = agent.closedInterfaces().sorted { $0.key < $1.key }.map {
            ClosedInterface(interface: $0.key, port: $0.value.isEmpty ? nil : $0.value)
        }
        problems += agent.boundaryProblems
        if case .failure(let error) = datapathPorts { problems.append("the datapath isn't responding: \(error)") }
        let raised = node.replica.alarms.all
        problems += raised.map { ReleasedText.alarm(cause: $0.cause, remedy: $0.remedy) }
        alarms = raised.map {
            RaisedAlarm(
                kind: $0.kind.rawValue, subject: $0.subject, cause: $0.cause, remedy: $0.remedy, downHosts: $0.downHosts
            )
        }
        self.warnings = topology.tunnelWarnings(at: agent.host)
        if agent.datapath.tracker?.hasZones == false {
            self.warnings?.append(
                "the kernel lacks CONFIG_NF_CONNTRACK_ZONES, so only one port can use the fast path: install another kernel"
            )
        }
        let trials = node.replica.withState { $0.trials }.sorted { $0.key < $1.key }
        if !trials.isEmpty { unconfirmed = trials.map { UnconfirmedChange(revision: $0, confirmSeconds: $1.seconds) } }
        guard staleSeconds != nil else { return }
        let nodes = node.replica.state.nodes
        for peer in replica?.peers ?? [] {
            if let problem = peer.failure {
                problems.append("can't reach \(nodes[peer.id]?.name ?? "a node"): \(problem)")
            }
        }
    }
}

extension NodeInterface {
    /// The status of a host's node; `nil` if it doesn't answer.
    package func status(of host: String) async -> StatusAnswer? { try? await Questions.status.ask(self, host: host) }
}
