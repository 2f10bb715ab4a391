// SPDX-License-Identifier: Apache-2.0
import ArgumentParser
import Foundation
import Store

/// A server and the files of its credentials.
struct ServerChoice: Codable {
    var server: String?
    var ca: String?
    var cert: String?
    var key: String?
    var accessKey: String?

    private static func variable(_ name: String) -> String? {
        ProcessInfo.processInfo.environment[name].flatMap { $0.isEmpty ? nil : $0 }
    }

    static var file: String? {
        (variable("XDG_CONFIG_HOME") ?? variable("HOME").map { $0 + "/.config" }).map { $0 + "/selvage/server.json" }
    }

    static var ofVariables: ServerChoice {
        ServerChoice(
            server: variable("SELVAGE_SERVER"), ca: variable("SELVAGE_CA"), cert: variable("SELVAGE_CERT"),
            key: variable("SELVAGE_KEY"), accessKey: variable("SELVAGE_ACCESS_KEY"))
    }

    static func saved() throws -> ServerChoice {
        guard let file, let data = FileManager.default.contents(atPath: file) else { return ServerChoice() }
        do { return try JSONDecoder().decode(Self.self, from: data) } catch {
            throw Complaint("\(file) is damaged: selvage use --local removes it")
        }
    }

    /// Fills in what is missing. Credentials go only to the server that they were given for, and aren't mixed.
    func completed(by other: ServerChoice) -> ServerChoice {
        guard server == nil || other.server == nil || server == other.server else { return self }
        var choice = cert == nil && accessKey == nil && key == nil ? other : self
        choice.server = server ?? other.server
        choice.ca = ca ?? other.ca
        return choice
    }
}

/// `selvage use`.
struct UseCommand: ReportingCommand {
    static let configuration = CommandConfiguration(
        commandName: "use", abstract: "Choose the server that later commands ask, or show it.",
        discussion: """
            Options come first, then the variables SELVAGE_SERVER, SELVAGE_CA, SELVAGE_CERT, SELVAGE_KEY and SELVAGE_ACCESS_KEY, then this \
            choice. It keeps the names of the files, in ~/.config/selvage/server.json.

              selvage use --server 192.0.2.1 --ca authorities.pem --access-key ci.key
            """)
    @OptionGroup(title: "Connection") var client: ClientOptions
    @OptionGroup var output: OutputOptions
    @Flag(help: "Forget the choice.") var local = false

    func validate() throws {
        if client.socket != nil || client.labName != nil || local && client.server != nil {
            throw ValidationError("pass either --server or --local")
        }
    }

    func perform() async throws {
        guard let file = ServerChoice.file else {
            throw Complaint("HOME isn't set: use the variables of selvage use --help")
        }
        if local, FileManager.default.fileExists(atPath: file) { try FileManager.default.removeItem(atPath: file) }
        var choice = try client.choice()
        if client.server != nil {
            try await client.call("GET", "/v1/bridges", query: [("limit", "1"), ("stale", "true")])
            for path in [\ServerChoice.ca, \.cert, \.key, \.accessKey] {
                choice[keyPath: path] = choice[keyPath: path].map { URL(fileURLWithPath: $0).path }
            }
            let place = URL(fileURLWithPath: file)
            try FileManager.default.createDirectory(
                at: place.deletingLastPathComponent(), withIntermediateDirectories: true)
            try JSONEncoder().encode(choice).write(to: place, options: .atomic)
        }
        try output.show(choice) { print("commands go to \(choice.server ?? "the node or lab of this computer")") }
    }
}
