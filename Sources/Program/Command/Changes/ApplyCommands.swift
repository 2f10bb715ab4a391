// SPDX-License-Identifier: Apache-2.0
import Answers
import ArgumentParser
import Client
import FoundationEssentials
import Manifest

/// The files of `apply` and `diff`, which form one manifest.
struct ManifestOptions: ParsableArguments {
    @Argument(
        help: .init("Manifest files or directories, or - for standard input.", valueName: "file"),
        completion: .file())
    var paths: [String] = []
    @Option(
        name: [.customShort("f"), .customLong("file")],
        help: .init(
            "A manifest file or directory, as an alternative to the argument; may be repeated.", valueName: "file"),
        completion: .file())
    var files: [String] = []
    @Flag(help: "Merge the manifest into the existing objects and their lists, without removing anything.") var merge =
        false
    @Flag(help: "Keep objects that the manifest omits. Unlike with --merge, objects in the manifest are replaced.")
    var keep =
        false

    func validate() throws {
        if paths.isEmpty, files.isEmpty {
            throw ValidationError("specify a manifest, a directory, or - for standard input")
        }
    }

    func send(to client: ClientOptions, query: [(String, String)]) async throws -> PlanAnswer {
        let all = try ManifestFile.files(at: files + paths, skip: noteSkipped)
        let body = Array(try ManifestFile.text(joining: all).utf8)
        let name = all.count > 1 ? "the manifests" : all[0] == "-" ? "standard input" : all[0]
        let flags = [("merge", merge), ("keep", keep)].filter(\.1).map { ($0.0, "true") }
        return try await client.ask { client in
            let response = try await client.call(
                "POST", "/v1/apply", query: query + flags + [("file", name)], body: body, type: "application/yaml")
            return try JSONDecoder().decode(PlanAnswer.self, from: Data(response.body))
        }
    }
}

/// The objects of a misnamed manifest would be deleted.
func noteSkipped(_ file: String) { note("warning: skipped \(file), whose name doesn't end in .yaml, .yml or .json") }

/// `selvage apply`.
struct ApplyCommand: ReportingCommand {
    static let configuration = CommandConfiguration(
        commandName: "apply", abstract: "Update tenants to match a manifest.",
        discussion: """
            For each tenant in the manifest, objects that the manifest omits are deleted, unless you pass --merge or \
            --keep. Tenants, hosts and zones that aren't in the manifest are left unchanged. All files are applied as \
            one atomic change, and applying them again has no effect.

                selvage apply network.yaml --dry-run
                selvage apply networks/ --wait
                selvage apply --merge new-port.yaml

            \(ExitStatus.help)
            """)
    @OptionGroup var manifest: ManifestOptions
    @OptionGroup var change: ChangeOptions
    @OptionGroup var client: ClientOptions

    func perform() async throws { try change.report(try await manifest.send(to: client, query: change.query)) }
}

/// `selvage diff`.
struct DiffCommand: ReportingCommand {
    static let configuration = CommandConfiguration(
        commandName: "diff", abstract: "Show the changes that a manifest would make.",
        discussion: """
                selvage diff network.yaml

            Exit status: 0 no differences, 1 differences found, 2 invalid manifest or other error, 5 node unreachable \
            or no quorum.
            """)
    @OptionGroup var manifest: ManifestOptions
    @Flag(help: "Exit with status 2 if a protection or an expectation would refuse the change.") var enforce = false
    @Flag(help: "Compare as for apply --allow-disconnect.") var allowDisconnect = false
    @Flag(help: "Skip the list of connections that the change opens and closes.") var noImpact = false
    @OptionGroup var output: OutputOptions
    @OptionGroup var client: ClientOptions

    func perform() async throws {
        let plan: PlanAnswer
        let query = given([
            "dryRun": true, "enforce": enforce ? true : nil, "allowDisconnect": allowDisconnect ? true : nil,
            "impact": noImpact ? false : nil,
        ])
        do { plan = try await manifest.send(to: client, query: query) } catch
            where ExitStatus.of(error) == ExitStatus.failed
        { throw Complaint("\(error)", ExitStatus.trouble) }
        try output.show(plan) { Plans.show(plan) }
        if !plan.items.isEmpty { throw ExitCode(1) }
    }
}
