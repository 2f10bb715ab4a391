// SPDX-License-Identifier: Apache-2.0
import API
import ArgumentParser
import Foundation
import Lab
import Manifest
import Store
import TLS

/// Options that select the nodes to query, and the credentials for them.
package struct ClientOptions: ParsableArguments {
    package static let standardSocket = "/run/selvage.sock"

    @Option(help: "Socket of a node. Default: \(standardSocket), or the sockets of a running lab.")
    var socket: String?
    @Option(name: .customLong("lab"), help: "Name of the lab, if several are running.")
    var labName: String?
    @Option(help: "Query a node over the network instead: ADDRESS:PORT of its API.")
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

    /// Clients for the selected nodes. Any of them can answer.
    func clients() throws -> [APIClient] {
        if let server { return [try remote(server)] }
        if let socket { return [APIClient(.socket(socket), timeoutSeconds: timeout)] }
        if labName == nil, FileManager.default.fileExists(atPath: ClientOptions.standardSocket) {
            return [APIClient(.socket(ClientOptions.standardSocket), timeoutSeconds: timeout)]
        }
        let isThereALab = try labName != nil || !Lab.runningNames().isEmpty
        guard isThereALab else {
            return [APIClient(.socket(ClientOptions.standardSocket), timeoutSeconds: timeout)]
        }
        let lab = try Lab.running(labName)
        return try (lab.manifest().lab?.hosts ?? []).map {
            APIClient(.socket(lab.directory.nodeSocket($0)), timeoutSeconds: timeout)
        }
    }

    /// Queries the nodes in turn until one answers. Only connection failures lead to the next node.
    func ask<Value>(_ body: (APIClient) async throws -> Value) async throws -> Value {
        var failure: any Error = Complaint("there is no node to query")
        for client in try clients() {
            do { return try await body(client) } catch let error as ClientError { failure = error }
        }
        throw failure
    }

    /// Sends a request to the first node that can be reached.
    @discardableResult
    func call(_ method: String, _ path: String, query: [(String, String)] = []) async throws -> APIClient.Response {
        try await ask { try await $0.call(method, path, query: query) }
    }

    /// Sends a request to the first node that can be reached, and decodes the JSON response.
    func value<Value: Decodable>(
        _ method: String, _ path: String, query: [(String, String)] = [], body: (any Encodable & Sendable)? = nil
    ) async throws -> Value {
        try await ask { try await $0.value(method, path, query: query, body: body) }
    }

    private func remote(_ server: String) throws -> APIClient {
        guard let address = splitAddress(server) else {
            throw Complaint("--server \(server): write ADDRESS:PORT", ExitStatus.usage)
        }
        guard let ca else {
            throw Complaint("--server needs --ca: a file with the cluster's authorities", ExitStatus.usage)
        }
        let authorities = Certificate.all(pem: try text(ca))
        guard !authorities.isEmpty else { throw Complaint("--ca \(ca): has no certificate") }
        var identity: (certificate: Certificate, key: PrivateKey)?
        if let cert {
            identity = (try Certificate(pem: try text(cert)), try PrivateKey(pem: try text(key ?? cert)))
        }
        let bearer = try accessKey.map { try text($0).trimmingCharacters(in: .whitespacesAndNewlines) }
        return APIClient(
            .tls(
                host: address.host, port: address.port,
                try TLSContext(identity: identity, authorities: authorities, verification: .required),
                name: address.host), key: bearer, timeoutSeconds: timeout)
    }

    private func text(_ file: String) throws -> String {
        do { return try String(contentsOfFile: file, encoding: .utf8) } catch {
            throw Complaint("\(file): can't be read")
        }
    }
}

/// Output format of a command.
enum OutputFormat: String, ExpressibleByArgument, CaseIterable {
    case table
    case json
    case yaml
}

struct OutputOptions: ParsableArguments {
    @Option(name: .shortAndLong, help: "Output format: table, json or yaml.")
    var output = OutputFormat.table

    /// Prints the value in the selected format. `table` prints it as a table.
    func show(_ value: some Encodable, _ table: () -> Void) throws {
        switch output {
        case .table: table()
        case .json: try printJSON(value)
        case .yaml:
            let encoder = JSONEncoder()
            encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
            let any = try JSONSerialization.jsonObject(with: try encoder.encode(value), options: .fragmentsAllowed)
            print(YAMLText.write(any), terminator: "")
        }
    }
}

/// Formats JSON values as YAML.
enum YAMLText {
    static func write(_ value: Any, _ depth: Int = 0) -> String {
        let indent = String(repeating: "  ", count: depth)
        switch value {
        case let object as [String: Any] where !object.isEmpty:
            return object.sorted { $0.key < $1.key }.map { key, value in
                isSimple(value) ? "\(indent)\(key): \(scalar(value))\n" : "\(indent)\(key):\n" + write(value, depth + 1)
            }
            .joined()
        case let list as [Any] where !list.isEmpty:
            return list.map { value in
                if isSimple(value) { return "\(indent)- \(scalar(value))\n" }
                let text = write(value, depth + 1)
                return "\(indent)- " + text.dropFirst(2 * (depth + 1))
            }
            .joined()
        default: return indent + scalar(value) + "\n"
        }
    }

    private static func isSimple(_ value: Any) -> Bool {
        if let object = value as? [String: Any] { return object.isEmpty }
        if let list = value as? [Any] { return list.isEmpty }
        return true
    }

    private static func scalar(_ value: Any) -> String {
        switch value {
        case is [String: Any]: return "{}"
        case is [Any]: return "[]"
        case let text as String:
            let isPlain =
                text.first.map { $0.isLetter || $0 == "/" } == true
                && text.allSatisfy { $0.isLetter || $0.isNumber || "-_./ ".contains($0) } && !text.hasSuffix(" ")
                && !["true", "false", "yes", "no", "on", "off", "null"].contains(text.lowercased())
            let encoder = JSONEncoder()
            encoder.outputFormatting = .withoutEscapingSlashes
            guard !isPlain, let data = try? encoder.encode(text) else { return text }
            return String(decoding: data, as: UTF8.self)
        case let number as NSNumber:
            return CFBooleanLike.isBoolean(number) ? (number.boolValue ? "true" : "false") : "\(number)"
        default: return "null"
        }
    }
}

/// Foundation uses one class for JSON's booleans and numbers.
enum CFBooleanLike {
    static func isBoolean(_ number: NSNumber) -> Bool { String(cString: number.objCType) == "c" }
}

/// An error of a command, printed as is.
struct Complaint: Error, CustomStringConvertible {
    var description: String
    var status: Int32

    init(_ text: String, _ status: Int32 = ExitStatus.failed) {
        description = text
        self.status = status
    }
}

/// Exit statuses for scripts.
enum ExitStatus {
    /// The request was refused or failed.
    static let failed: Int32 = 1
    /// The object or node doesn't exist.
    static let notFound: Int32 = 3
    /// The object was changed concurrently, or exists already.
    static let conflict: Int32 = 4
    /// The node can't be reached, or the cluster has no quorum.
    static let unavailable: Int32 = 5
    /// Invalid arguments.
    static let usage: Int32 = 64

    static let help = """
        Exit status: 0 done, 1 refused or failed, 3 not found, 4 changed concurrently or exists already, 5 the node can't be
        reached or the cluster has no quorum, 64 wrong usage.
        """

    static func of(_ error: any Error) -> Int32 {
        switch error {
        case let refusal as APIRefusal:
            switch refusal.status {
            case 404: notFound
            case 412: conflict
            case 409 where refusal.type == "conflict": conflict
            case 502, 503: unavailable
            default: failed
            }
        case is ClientError: unavailable
        case let complaint as Complaint: complaint.status
        default: failed
        }
    }
}

/// Runs a command. Prints an error to standard error, and exits with a status of ``ExitStatus``.
package func reporting(_ body: () async throws -> Void) async throws {
    do { try await body() } catch let error as ExitCode { throw error } catch {
        FileHandle.standardError.write(Data("\(error)\n".utf8))
        throw ExitCode(ExitStatus.of(error))
    }
}

/// A command whose errors are printed and turned into exit statuses, see ``reporting(_:)``.
protocol ReportingCommand: AsyncParsableCommand {
    func perform() async throws
}

extension ReportingCommand {
    func run() async throws { try await reporting(perform) }
}

/// Prints a remark to standard error, apart from the output.
func note(_ text: String) { FileHandle.standardError.write(Data((text + "\n").utf8)) }

/// Asks for confirmation of an irreversible action. Without a terminal it proceeds.
func confirm(_ question: String, _ isSure: Bool) throws {
    guard !isSure, isatty(0) == 1 else { return }
    print("\(question) [y/N] ", terminator: "")
    guard let answer = readLine(), ["y", "yes"].contains(answer.lowercased()) else {
        print("nothing was done")
        throw ExitCode(ExitStatus.failed)
    }
}
