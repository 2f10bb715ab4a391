// SPDX-License-Identifier: Apache-2.0
import Answers
import Client
import FoundationEssentials
import Founding
import Glibc
import Linux
import Store

/// The supervisor's requests to the lab's nodes, over their Unix sockets. All calls block.
struct LabNodes: Sendable {
    let directory: LabDirectory

    /// Ports on every host of a lab: for other nodes, and for API clients.
    static let peerPort = 7420
    static let apiPort = 7421

    private func client(_ host: String, seconds: Int64 = 30) -> APIClient {
        APIClient(.socket(directory.nodeSocket(host)), timeoutSeconds: seconds)
    }

    /// Runs asynchronous code and blocks until it ends. Never call it from a thread in another network namespace: new threads
    /// of Swift's pool would stay there.
    static func wait<Value: Sendable>(_ body: @escaping @Sendable () async throws -> Value) throws -> Value {
        let reply = BlockingPromise<Result<Value, any Error>>()
        Task {
            do { reply.put(.success(try await body())) } catch { reply.put(.failure(error)) }
        }
        return try reply.take().get()
    }

    func status(_ host: String) -> StatusAnswer? {
        try? LabNodes.wait { try await client(host, seconds: 3).ask(Reports.status) }
    }

    func cluster(_ host: String) -> ClusterAnswer? {
        try? LabNodes.wait { try await client(host, seconds: 3).value("GET", "/v1/cluster") }
    }

    /// Whether a node has received flow state from all others.
    func hasFlowStateOfAll(_ host: String) -> Bool {
        let answer = try? LabNodes.wait { try await client(host, seconds: 3).ask(Reports.replication) }
        return answer?.peers.allSatisfy { $0.heardSeconds != nil } == true
    }

    /// The reason why a node isn't ready; `nil` if it is.
    func whyNotReady(_ host: String) -> String? {
        do {
            return try LabNodes.wait {
                let answer = try await client(host, seconds: 3).send("GET", "/readyz")
                return answer.status == 200 ? nil : APIClient.refusal(answer).detail
            }
        } catch { return "\(error)" }
    }

    func token(_ host: String) throws -> String {
        let answer: TokenAnswer = try LabNodes.wait {
            try await client(host).value("POST", "/v1/cluster/tokens", body: TokenRequest(seconds: 600, role: nil))
        }
        guard let token = answer.token else {
            throw LabError("\(host) did not create a join token", "see \(directory.nodeLog(host))")
        }
        return token
    }

    func remove(_ node: String, asking host: String) throws {
        _ = try LabNodes.wait {
            try await client(host).call("DELETE", "/v1/cluster/nodes/\(node)", query: [("force", "true")])
        }
    }

    /// Applies a manifest to the cluster and waits until all nodes have it in force. With `dryRun` it is only validated.
    func apply(_ text: String, file: String, asking host: String, dryRun: Bool = false) throws {
        let answer: PlanAnswer = try LabNodes.wait {
            let response = try await client(host).call(
                "POST", "/v1/apply",
                query: [("file", file), ("lab", "true"), (dryRun ? "dryRun" : "wait", "true"), ("waitSeconds", "25")],
                body: Array(text.utf8),
                type: "application/yaml")
            return try JSONDecoder().decode(PlanAnswer.self, from: Data(response.body))
        }
        if let late = answer.wait?.lagging, !late.isEmpty {
            throw LabError(
                "\(late.joined(separator: ", ")) did not apply revision \(answer.revision) in time",
                "their logs are \(late.map { directory.nodeLog($0) }.joined(separator: ", "))")
        }
    }
}
