// SPDX-License-Identifier: Apache-2.0
import Answers
import Client
import Diagnosis
import Doctor
import FoundationEssentials
import Founding
import Glibc
import Lab
import Linux
import Store
import Topology

/// The cluster, lab or single host that `selvage doctor` has examined.
struct Patient: Sendable {
    /// A node, and the way to ask it.
    struct Node: Sendable {
        var name: String
        var client: APIClient
        /// Whether the client's node passes requests on to this one.
        var isForwarded = false
        /// The command that starts it, if the client leads to it directly.
        var start: String?

        var host: String? { isForwarded ? name : nil }
    }

    /// The host that the command stands for.
    var name: String
    var examination = Examination()
    /// The nodes that have answered.
    var nodes: [Node] = []
    /// The problems that these nodes report themselves.
    var symptoms: [Symptom] = []
    var silentHosts: [String] { examination.absences.map(\.host) }
    /// The stored topology of a stopped node.
    var storedTopology: Topology?
    /// Paths of nodes' logs, by host.
    var logFiles: [String: String] = [:]
    /// Whether the journal of this host has the node's log.
    var hasJournal = false

    /// Time for a node's answer that needs no measuring, seconds. A node may ask another one first.
    static let querySeconds = 3 * DoctorLimits.answerSeconds
}

// MARK: - Running nodes

extension Patient {
    init(_ lab: Lab) async throws {
        let hosts = try lab.hosts()
        self.init(name: hosts.first ?? lab.directory.name)
        for host in hosts { logFiles[host] = lab.directory.nodeLog(host) }
        try await examine(
            hosts.map { host in
                Node(
                    name: host, client: APIClient(.socket(lab.directory.nodeSocket(host))),
                    start: "selvage lab start \(host) --lab \(lab.directory.name)")
            })
    }

    /// - Throws: ``ClientError`` if the selected node doesn't answer.
    init(clusterOf options: ClientOptions) async throws {
        var quick = options
        quick.timeout = min(options.timeout, Self.querySeconds)
        let cluster: ClusterAnswer = try await quick.value("GET", "/v1/cluster")
        let client = try options.clients()[0]
        self.init(name: cluster.node)
        // A node that has never reached its cluster isn't in its own list.
        let own = Node(name: cluster.node, client: client)
        let others = cluster.nodes.filter { $0.name != cluster.node }
        try await examine([own] + others.map { Node(name: $0.name, client: client, isForwarded: true) })
    }

    private enum Outcome: Sendable {
        case measured(HostFacts)
        case absent(Absence.Cause)
        case forbidden(APIRefusal)
    }

    private mutating func examine(_ all: [Node]) async throws {
        let results = await all.concurrentMap { node -> (outcome: Outcome, status: StatusAnswer?) in
            let outcome = await Self.examine(node)
            guard case .measured = outcome else { return (outcome, nil) }
            let status = await within(seconds: Self.querySeconds) {
                try? await node.client.ask(Reports.status, host: node.host)
            }
            return (outcome, status ?? nil)
        }
        for (node, (outcome, status)) in zip(all, results) {
            switch outcome {
            case .forbidden(let refusal): throw refusal
            case .measured(let facts): examination.hosts.append(facts)
            case .absent(let cause): examination.absences.append(Absence(node.name, cause))
            }
            if let status {
                nodes.append(node)
                let reported = Symptom.all(in: status)
                symptoms += reported
                examination.problems =
                    (examination.problems ?? [])
                    + reported.map { NodeProblem(status.host, $0.cause, remedy: $0.remedy) }
            } else if examination.absences.last?.host != node.name {
                examination.absences.append(Absence(node.name, .silent(reason: "it doesn't report its status")))
            }
        }
    }

    private static func examine(_ node: Node) async -> Outcome {
        let seconds = DoctorLimits.examinationSeconds + 2 * DoctorLimits.answerSeconds
        let outcome = await within(seconds: seconds) { () -> Outcome in
            do {
                let query = node.host.map { [("host", $0)] } ?? []
                return .measured(try await node.client.value("POST", "/v1/node/examination", query: query))
            } catch let refusal as APIRefusal {
                return [401, 403].contains(refusal.status)
                    ? .forbidden(refusal) : .absent(.silent(reason: briefly(refusal)))
            } catch {
                return .absent(
                    node.start.map { .stopped(reason: briefly(error), start: $0) } ?? .silent(reason: briefly(error)))
            }
        }
        return outcome ?? .absent(.silent(reason: "it didn't respond within \(seconds) s"))
    }
}

// MARK: - Hosts without a running node

extension Patient {
    init(new directory: NodeDirectory, _ planned: DoctorCommand.PlannedNode) async {
        self.init(name: ClusterCommand.hostName)
        var survey = HostSurvey(name: name, stage: .new, directory: directory.path)
        survey.ports = HostSurvey.ports(
            peer: planned.peerPortOrDefault, api: planned.apiPort, hasVXLAN: !planned.isGRE && !planned.encrypt)
        examination.hosts = [await survey.measure()]
    }

    init(stopped directory: NodeDirectory) async {
        let files = await Blocking.run(seconds: DoctorLimits.diskSeconds) {
            (identity: Result { try directory.identity() }, state: Result { try Self.copyOfState(in: directory) })
        }
        let identity = try? files?.identity.get()
        let state = (try? files?.state.get()) ?? ClusterState()
        self.init(name: identity?.name ?? ClusterCommand.hostName)
        if case .failure(let error)? = files?.identity {
            examination.problems = [
                NodeProblem(name, briefly(error), remedy: "restore it from a backup, or join the cluster again")
            ]
        } else if case .failure(let error)? = files?.state {
            examination.problems = [NodeProblem(name, "a copy of its state can't be read: \(briefly(error))")]
        }
        storedTopology = state.topology
        var survey = HostSurvey(name: name, stage: .stopped, directory: directory.path)
        survey.credentials = { (try directory.credential().certificate, try directory.authorities()) }
        survey.include(state.topology, peerAddress: identity?.peerAddress ?? "")
        survey.ports = HostSurvey.ports(
            peer: identity.flatMap { splitAddress($0.peerAddress)?.port },
            api: identity.flatMap { splitAddress($0.apiAddress)?.port },
            hasVXLAN: HostSurvey.hasVXLAN(name, in: state.topology), vxlanPort: state.topology.tunnelPort)
        async let measured = { [survey] in await survey.measure() }()
        let visitor = HostFacts(name: name, stage: .stopped)
        let listener = ProbeListener()
        let visits = await Destination.others(than: name, in: state, first: identity?.peers ?? [:]).concurrentMap {
            await $0.visit(as: visitor, listener) { $0.cluster == identity?.cluster }
        }
        var facts = await measured
        facts.paths = visits.map(\.path)
        examination.hosts = [facts] + visits.compactMap(\.host)
    }

    /// Reads a copy, because the lock on the original would keep the node from starting.
    private static func copyOfState(in directory: NodeDirectory) throws -> ClusterState {
        let manager = FileManager.default
        // A node that has never run has no state.
        guard manager.fileExists(atPath: directory.stateFile) else { return ClusterState() }
        var name = Array("\(manager.temporaryDirectory.path)/selvage-doctor-XXXXXX".utf8CString)
        guard
            let copy = name.withUnsafeMutableBufferPointer({
                $0.baseAddress.flatMap { mkdtemp($0) }.map { String(cString: $0) }
            })
        else { throw SystemError(errno, "create a temporary directory") }
        defer { try? manager.removeItem(atPath: copy) }
        for suffix in ["", "-wal"] where manager.fileExists(atPath: directory.stateFile + suffix) {
            try manager.copyItem(atPath: directory.stateFile + suffix, toPath: "\(copy)/state.db\(suffix)")
        }
        return try StateStore(path: "\(copy)/state.db").load()
    }
}
