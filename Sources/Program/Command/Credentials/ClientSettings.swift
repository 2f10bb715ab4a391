// SPDX-License-Identifier: Apache-2.0
import Fields
import FoundationEssentials
import Glibc
import Linux
import Store

/// The user's files in `~/.config/selvage`: `server.json` has the default server, and `remotes/NAME.json` a named remote.
struct ClientSettings {
    private let directory: String
    private var defaultFile: String { directory + "/server.json" }

    init() throws {
        guard
            let base = ServerChoice.variable("XDG_CONFIG_HOME")
                ?? ServerChoice.variable("HOME").map({ $0 + "/.config" })
        else {
            throw Complaint("HOME isn't set: use the environment variables listed in selvage use --help")
        }
        directory = base + "/selvage"
    }

    // MARK: - The default

    private func storedDefault() throws -> ServerChoice? { try read(defaultFile, remedy: "selvage use --local") }

    var defaultRemote: String? { (try? storedDefault())?.remote }
    var hasDefault: Bool { FileManager.default.fileExists(atPath: defaultFile) }

    func defaultChoice() throws -> ServerChoice? { try defaultRemote.map(remote) ?? storedDefault() }

    func setDefault(_ choice: ServerChoice) throws { try write(choice, to: defaultFile) }

    func setDefault(remote name: String) throws { try setDefault(ServerChoice(remote: try remote(name).remote)) }

    func clearDefault() throws { if hasDefault { try FileManager.default.removeItem(atPath: defaultFile) } }

    // MARK: - Remotes

    var remoteNames: [String] {
        let files = (try? FileManager.default.contentsOfDirectory(atPath: directory + "/remotes")) ?? []
        return files.filter { $0.hasSuffix(".json") }.map { String($0.dropLast(5)) }.sorted()
    }

    func remote(_ name: String) throws -> ServerChoice {
        guard var choice = try read(try file(of: name), remedy: "selvage remote remove \(name)"), choice.server != nil
        else { throw notFound(name) }
        choice.remote = name
        return choice
    }

    func save(_ choice: ServerChoice, as name: String) throws { try write(choice, to: try file(of: name)) }

    func remove(_ name: String) throws {
        guard remoteNames.contains(name) else { throw notFound(name) }
        if defaultRemote == name { try clearDefault() }
        try FileManager.default.removeItem(atPath: try file(of: name))
    }

    private func notFound(_ name: String) -> Complaint {
        Complaint(
            "\(name): there is no such remote", remedy: "selvage remote list shows the remotes", ExitStatus.notFound)
    }

    // MARK: - Files

    private func file(of name: String) throws -> String {
        guard isValidName(name) else { throw Complaint("remote \(name): \(nameRule)", ExitStatus.usage) }
        return "\(directory)/remotes/\(name).json"
    }

    private func read(_ file: String, remedy: String) throws -> ServerChoice? {
        guard let data = FileManager.default.contents(atPath: file) else { return nil }
        do { return try JSONDecoder().decode(ServerChoice.self, from: data) } catch {
            throw Complaint("\(file) is damaged: \(remedy) removes it")
        }
    }

    private func write(_ choice: ServerChoice, to file: String) throws {
        try FileManager.default.createDirectory(
            at: URL(fileURLWithPath: file).deletingLastPathComponent(), withIntermediateDirectories: true)
        try Files.replace(file, Array(try JSONEncoder().encode(choice)), mode: 0o600)
    }
}
