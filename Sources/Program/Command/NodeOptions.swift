// SPDX-License-Identifier: Apache-2.0
import Answers
import ArgumentParser
import Client
import Lab

/// Options that select the nodes of a diagnostic command.
struct NodeOptions: ParsableArguments {
    @Option(help: "The host to query. Default in a lab: all hosts.", completion: .hosts)
    var host: String?
    @OptionGroup var client: ClientOptions

    /// The selected hosts, each with the client to query: all hosts of a lab, or a single node.
    func places() async throws -> [(host: String, client: APIClient)] {
        guard let lab = try client.lab() else {
            let node = try client.clients()[0]
            if let host { return [(host, node)] }
            return [(try await node.ask(Reports.status).host, node)]
        }
        let hosts = try lab.hosts()
        if let host {
            guard hosts.contains(host) else {
                throw Complaint(
                    "\(host): no such host; the hosts are \(hosts.joined(separator: ", "))", ExitStatus.notFound)
            }
        }
        return hosts.filter { host == nil || $0 == host }.map {
            ($0, APIClient(.socket(lab.directory.nodeSocket($0)), timeoutSeconds: client.timeout))
        }
    }

    /// Whether the options name a node of a real cluster, but no single host.
    var meansCluster: Bool { get throws { try host == nil && client.lab() == nil } }

    /// Asks all nodes of a cluster through the selected one, whose answer comes first. `nil` stands for a node that doesn't answer.
    ///
    /// - Parameter timeout: for the answers of the other nodes.
    func askEverywhere<Answer>(
        _ question: NodeReport<Answer>, _ arguments: [String: String?] = [:], timeout: Duration = .seconds(30)
    ) async throws -> [(host: String, answer: Answer?)] {
        let client = try client.clients()[0]
        let own = try await client.ask(question, arguments)
        let cluster: ClusterAnswer = try await client.value("GET", "/v1/cluster")
        let others = cluster.nodes.filter { $0.name != cluster.node }.map { other in
            // A question to a node that is known to be down would only wait for its timeout.
            let isDown = other.status == "down" || other.status != "up" && other.problem != nil
            return (other.name, Task { isDown ? nil : try? await client.ask(question, arguments, host: other.name) })
        }
        let timer = Task {
            try await Task.sleep(for: timeout)
            for (_, question) in others { question.cancel() }
        }
        defer { timer.cancel() }
        var answers: [(host: String, answer: Answer?)] = [(cluster.node, own)]
        for (name, question) in others { answers.append((name, await question.value)) }
        return answers
    }

    /// Asks the selected nodes, and prints their answers. Of several nodes, unreachable ones are reported, and the command fails after
    /// it has printed the answers of the others.
    ///
    /// - Parameters:
    ///   - output: selects JSON or YAML by host in place of `show`.
    ///   - incomplete: exit status if a node was unreachable.
    func report<Answer>(
        _ question: NodeReport<Answer>, _ arguments: [String: String?] = [:], output: OutputOptions? = nil,
        incomplete: Int32 = ExitStatus.failed, show: ([(host: String, answer: Answer)]) throws -> Void
    ) async throws {
        try await report(
            output: output, incomplete: incomplete, request: { try await $0.ask(question, arguments, host: $1) },
            show: show)
    }

    /// The same for any request that takes a `host` parameter.
    func report<Answer: Encodable>(
        output: OutputOptions?, incomplete: Int32 = ExitStatus.failed,
        request: (APIClient, _ host: String?) async throws -> Answer,
        show: ([(host: String, answer: Answer)]) throws -> Void
    ) async throws {
        let places = try await places()
        var answers: [(host: String, answer: Answer)] = []
        for (host, client) in places {
            do {
                let target = places.count == 1 ? host : nil
                answers.append((host, try await request(client, target)))
            } catch let error where places.count > 1 && !(error is APIRefusal) {
                let remedy =
                    "selvage lab status shows which nodes are running; selvage lab start \(host) restarts this one"
                note(lines: "\(host): \(error)\n    \(remedy)")
            }
        }
        try output?.show(Dictionary(answers.map { ($0.host, $0.answer) }) { a, _ in a }) { try show(answers) }
            ?? show(answers)
        if answers.count < places.count { throw ExitCode(incomplete) }
    }
}
