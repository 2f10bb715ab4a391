// SPDX-License-Identifier: Apache-2.0
import ArgumentParser
import Fields
import Machines
import Manifest
import Reachability
import Topology

/// `selvage check`.
struct CheckCommand: ReportingCommand {
    static let configuration = CommandConfiguration(
        commandName: "check", abstract: "Validate manifests and underlay files without a cluster.",
        discussion: """
            Each argument is validated separately. If that fails, the arguments still pass if they form a valid \
            manifest together. A directory counts as one manifest, as do all files given with -f.

            Hosts and other tenants' objects are assumed to exist; use selvage diff to validate against a cluster. \
            Exits with status 1 if there are errors.

                selvage check network.yaml
                selvage check -f bridges.yaml -f groups.yaml
            """)
    @OptionGroup var output: OutputOptions
    @Argument(help: "Manifest files or directories, or - for standard input.", completion: .file()) var files:
        [String] = []
    @Option(
        name: [.customShort("f"), .customLong("file")],
        help: .init("A file to validate as part of one combined manifest; may be repeated.", valueName: "file"),
        completion: .file())
    var parts: [String] = []
    @Flag(help: "Print the JSON Schema for manifests, for use in editors, and exit.") var schema = false

    func validate() throws {
        if (files + parts).isEmpty != schema { throw ValidationError("specify either manifests or --schema") }
    }

    func perform() async throws {
        if schema { return printVerbatim(String(decoding: ManifestSchema.document.json, as: UTF8.self)) }
        var errors: [ManifestError] = []
        for paths in parts.isEmpty ? files.map({ [$0] }) : [parts + files] {
            do throws(ManifestError) { try check(paths) } catch { errors.append(error) }
        }
        if !errors.isEmpty, parts.isEmpty, files.count > 1, !files.contains("-"), (try? check(files)) != nil {
            errors = []
        }
        try output.show(errors) { for error in errors { note(lines: "\(error)") } }
        if !errors.isEmpty { throw ExitCode(ExitStatus.failed) }
    }

    private func check(_ paths: [String]) throws(ManifestError) {
        let (all, name) = (try ManifestFile.files(at: paths, skip: noteSkipped), paths.joined(separator: " + "))
        try Self.check(try ManifestFile.text(joining: all), all.count == 1 ? all[0] : name)
        if output.isTable { print("\(name): no errors") }
    }

    private static func check(_ text: String, _ file: String) throws(ManifestError) {
        var manifest: Manifest
        do { manifest = try ManifestReader.read(text, file: file, assumesCluster: true) } catch {
            guard ManifestReader.isUnderlay(text) else { throw error }
            _ = try ManifestReader.readUnderlay(text, file: file)
            return
        }
        // Only the cluster knows its tunnels.
        manifest.topology.zones = [:]
        let shadowed = manifest.topology.shadowedRules(in: manifest.topology.keys(of: Chain.kind))
        for warning in manifest.topology.warnings(of: manifest.tenants) + shadowed { note("\(file): \(warning)") }
        for case let problem? in manifest.tenants.sorted().map({
            manifest.topology.expansionProblem(of: $0, since: Topology())
        }) {
            // Only a warning: a cluster that has such chains already accepts them.
            note("\(file): warning: \(problem.object): \(problem.reason); \(problem.remedy)")
        }
        try testExpectations(of: manifest)
    }

    private static func testExpectations(of manifest: Manifest) throws(ManifestError) {
        let breaches = manifest.tenants.sorted().flatMap { manifest.topology.breaches(of: $0) }
        for breach in breaches where !breach.isCertain { note("\(manifest.file): warning: \(breach.text)") }
        for warning in manifest.tenants.sorted().flatMap(manifest.topology.futureBreaches) {
            note("\(manifest.file): \(warning)")
        }
        let mistakes = breaches.filter(\.isCertain).map {
            Problem($0.subject, "is broken: \($0.evidence)", remedy: "change the network or the expectation")
        }
        if !mistakes.isEmpty { throw ManifestError(file: manifest.file, mistakes) }
    }
}
