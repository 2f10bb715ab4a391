// SPDX-License-Identifier: Apache-2.0
import ArgumentParser
import Client
import Fields
import Foundation
import Founding
import Lab
import Linux
import Manifest
import Store
import TLS
import Wire

/// Options that select the nodes to query, and the credentials for them.
package struct ClientOptions: ParsableArguments {
    package static let standardSocket = "/run/selvage.sock"

    @Option(help: "Socket of a node. Default: \(standardSocket), or the sockets of a running lab.")
    var socket: String?
    @Option(name: .customLong("lab"), help: "Name of the lab, if several are running.")
    var labName: String?
    @Option(
        help:
            "Query a node over the network instead: ADDRESS, or ADDRESS:PORT if its API isn't at 7421. Default: see selvage use."
    )
    var server: String?
    @Option(help: "With --server: file with the cluster's authorities (authorities.pem).")
    var ca: String?
    @Option(help: "With --server: file with a client certificate; --key has its key.")
    var cert: String?
    @Option(help: "With --server: file with the key of --cert.")
    var key: String?
    @Option(help: "With --server: file with an access key (selvage cluster keys create).")
    var accessKey: String?
    @Option(help: "Seconds to wait for an answer.")
    var timeout: Int64 = 30

    package init() {}

    /// The server of the options, the variables or `selvage use`. It has none for a socket or lab.
    func choice() throws -> ServerChoice {
        let own = ServerChoice(server: server, ca: ca, cert: cert, key: key, accessKey: accessKey)
        return try server == nil && (socket != nil || labName != nil)
            ? own : own.completed(by: .ofVariables).completed(by: .saved())
    }

    /// Clients for the selected nodes. Any of them can answer.
    func clients() throws -> [APIClient] {
        if case let choice = try choice(), let server = choice.server { return [try remote(server, choice)] }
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

    /// Queries the nodes in turn until one answers. Only connection failures lead to the next node.
    func ask<Value>(_ body: (APIClient) async throws -> Value) async throws -> Value {
        var failure: any Error = Complaint("there is no node to query")
        for client in try clients() {
            do { return try await body(client) } catch let error as ClientError { failure = error } catch let error
                as TLSError
            {
                throw Complaint(
                    "\(error)\n    check the API's port (7421 by default), and that --ca and --cert are newer than the last rotation or recovery"
                )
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

    private func remote(_ server: String, _ choice: ServerChoice) throws -> APIClient {
        let (ca, cert, key, accessKey) = (choice.ca, choice.cert, choice.key, choice.accessKey)
        let isBareIPv6 = IPAddress(server)?.family == .ipv6
        guard let address = splitAddress(server) ?? splitAddress(isBareIPv6 ? "[\(server)]:7421" : "\(server):7421")
        else {
            throw Complaint("--server \(server): write ADDRESS or ADDRESS:PORT", ExitStatus.usage)
        }
        guard let ca else {
            throw Complaint("--server needs --ca: a file with the cluster's authorities", ExitStatus.usage)
        }
        if key != nil, cert == nil, accessKey == nil {
            throw Complaint("--key belongs to --cert; a key of selvage cluster keys goes with --access-key")
        }
        let authorities = Certificate.all(pem: try text(ca))
        guard !authorities.isEmpty else { throw Complaint("--ca \(ca): has no certificate") }
        var identity: (certificate: Certificate, key: PrivateKey)?
        if let cert {
            let pem = try text(cert)
            guard let certificate = try? Certificate(pem: pem) else {
                throw Complaint("--cert \(cert): has no certificate")
            }
            let keyPEM = try key.map(text) ?? pem
            guard let secret = try? PrivateKey(pem: keyPEM) else {
                throw Complaint(
                    key.map { "--key \($0): has no private key, or one with a passphrase" } ?? "--cert needs --key")
            }
            identity = (certificate, secret)
        }
        let bearer = try accessKey.map { try text($0).trimmingCharacters(in: .whitespacesAndNewlines) }
        return APIClient(
            .tls(
                host: address.host, port: address.port,
                try TLSContext(
                    identity: identity, authorities: authorities, verification: .required,
                    expiry: .checked(by: wallSeconds)),
                name: address.host), key: bearer, timeoutSeconds: timeout)
    }

    private func text(_ file: String) throws -> String { try ManifestFile.text(at: file) }
}

/// A query of the parameters that have a value.
func given(_ parameters: KeyValuePairs<String, (any CustomStringConvertible)?>) -> [(String, String)] {
    parameters.compactMap { name, value in value.map { (name, $0.description) } }
}
