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
        commandName: "check", abstract: "Check manifests and underlay files without a cluster.",
        discussion:
            "Hosts and other tenants' objects are assumed to exist; selvage diff checks these too. Exit status 1 for mistakes."
    )
    @OptionGroup var output: OutputOptions
    @Argument(help: "The manifests; \"-\" is standard input.") var files: [String] = []
    @Flag(help: "Print a JSON schema of manifests instead, for editors.") var schema = false

    func validate() throws {
        if files.isEmpty != schema { throw ValidationError("name manifests, or pass --schema") }
    }

    func perform() async throws {
        if schema { return printVerbatim(String(decoding: ManifestSchema.document.json, as: UTF8.self)) }
        var errors: [ManifestError] = []
        for file in files {
            do throws(ManifestError) {
                try Self.check(try ManifestFile.text(at: file), file)
                if output.isTable { print("\(file): no mistakes") }
            } catch { errors.append(error) }
        }
        try output.show(errors) { for error in errors { note(lines: "\(error)") } }
        if !errors.isEmpty { throw ExitCode(ExitStatus.failed) }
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
        for warning in manifest.topology.warnings(of: manifest.tenants) { note("\(file): \(warning)") }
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
