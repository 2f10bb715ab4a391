// SPDX-License-Identifier: Apache-2.0
import ArgumentParser
import Client
import Fields
import Founding
import Glibc
import Lab
import TLS

/// Options that select the nodes to query, and the credentials for them.
package struct ClientOptions: ParsableArguments {
    package static let standardSocket = "/run/selvage.sock"

    @Option(help: "Path to the node's Unix socket. Default: \(standardSocket), or the sockets of a running lab.")
    var socket: String?
    @Option(name: .customLong("lab"), help: "Name of the lab, if several are running.")
    var labName: String?
    @Option(help: "The remote to connect to (see selvage remote add).")
    var remote: String?
    @Option(
        help: """
            Connect to a node over the network, as ADDRESS or ADDRESS:PORT (port 7421 if omitted). Separate multiple \
            nodes with commas. Default: see selvage use.
            """
    )
    var server: String?
    @Option(help: "With --server: the cluster's CA certificate file (authorities.pem).")
    var ca: String?
    @Option(help: "With --server: the client certificate file.")
    var cert: String?
    @Option(help: "With --server: the private key file for --cert.")
    var key: String?
    @Option(help: "With --server: an access key, or a file that contains one (see selvage cluster keys create).")
    var accessKey: String?
    @Option(help: "Request timeout, in seconds.")
    var timeout: Int64 = 30

    package init() {}

    /// The settings of the options alone.
    var explicit: ServerChoice { ServerChoice(server: server, ca: ca, cert: cert, key: key, accessKey: accessKey) }

    /// The server of the options, the variables or `selvage use`. It has none for a socket or lab.
    func choice() throws -> ServerChoice {
        let isLocal = socket != nil || labName != nil
        if let remote {
            if isLocal { throw Complaint("--remote can't be combined with --socket or --lab", ExitStatus.usage) }
            return explicit.completed(by: try ClientSettings().remote(remote))
        }
        if isLocal, server == nil { return explicit }
        let saved =
            try ServerChoice.variable("SELVAGE_REMOTE").map { try ClientSettings().remote($0) }
            ?? (try? ClientSettings())?.defaultChoice()
        return explicit.completed(by: .ofVariables).completed(by: saved ?? ServerChoice())
    }

    /// Clients for the selected nodes. Any of them can answer.
    func clients() throws -> [APIClient] {
        if case let choice = try choice(), choice.server != nil { return [try choice.client(timeoutSeconds: timeout)] }
        let sockets =
            try lab().map { lab in try lab.hosts().map(lab.directory.nodeSocket) } ?? [socket ?? Self.standardSocket]
        return sockets.map { APIClient(.socket($0), timeoutSeconds: timeout) }
    }

    /// Whether this host has a node, running or not.
    static var hasNode: Bool { access(standardSocket, F_OK) == 0 || NodeDirectory(NodeDirectory.standard).isInUse }

    /// The selected lab. On a host with a node only `--lab` selects one: while that node is stopped, a hook must not change a lab.
    func lab() throws -> Lab? {
        guard try choice().server == nil, socket == nil else { return nil }
        return try labName == nil && (Self.hasNode || Lab.runningNames().isEmpty) ? nil : Lab.running(labName)
    }

    /// Queries a lab's nodes in turn until one answers. A remote has a single client, which selects its node itself.
    func ask<Value>(_ body: (APIClient) async throws -> Value) async throws -> Value {
        var failure: any Error = Complaint("there is no node to query")
        for client in try clients() {
            do { return try await body(client) } catch let error as ClientError { failure = error } catch let error
                as TLSError
            {
                throw Complaint("\(error)", remedy: "\(ClientError.certificateRemedy)")
            }
        }
        throw failure
    }

    /// Sends a request to the first node that can be reached.
    @discardableResult
    func call(_ method: String, _ path: String, query: [(String, String)] = []) async throws -> APIClient.Response {
        try await ask { try await $0.call(method, path, query: query) }
    }

    /// Reads JSON from the first node that can be reached.
    func get(_ path: String, _ query: [(String, String)] = []) async throws -> Value {
        try Value(json: try await call("GET", path, query: query).body)
    }

    /// Sends a request to the first node that can be reached, and decodes the JSON response.
    func value<Value: Decodable>(
        _ method: String, _ path: String, query: [(String, String)] = [], body: (any Encodable & Sendable)? = nil
    ) async throws -> Value {
        try await ask { try await $0.value(method, path, query: query, body: body) }
    }
}

/// A query of the parameters that have a value.
func given(_ parameters: KeyValuePairs<String, (any CustomStringConvertible)?>) -> [(String, String)] {
    parameters.compactMap { name, value in value.map { (name, $0.description) } }
}
