// SPDX-License-Identifier: Apache-2.0
import ArgumentParser
import Command
import Founding
import Installer

struct InstallOptions: ParsableArguments {
    @Option(
        help:
            "Directory for the program, plugins and completions. Default: that of the existing installation, or /usr/local."
    )
    var prefix: String?
    @Option(help: "Work below this directory, to build a package or a disk image.") var root: String?
    @Flag(help: "Leave the running service alone.") var filesOnly = false
    @Flag(help: "Only print what would change.") var dryRun = false

    func validate() throws {
        // A script's unset variable must not select the running host.
        if root == "" { throw ValidationError("--root is empty: name a directory, or leave it out for this host") }
    }

    func installation() throws -> Installation {
        func script(_ shell: CompletionShell) -> String { Selvage.completionScript(for: shell) + "\n" }
        return try Installation(
            prefix: prefix, root: root ?? "", filesOnly: filesOnly,
            completions: (script(.bash), script(.zsh), script(.fish)))
    }
}

/// `selvage install`.
struct InstallCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "install", abstract: "Install or upgrade this binary, with its service, plugins and completions.",
        discussion: """
            Needs root. Restarts the service if it is running. Refuses if Selvage is installed as a package.

                selvage install --prefix /usr
            """)

    @OptionGroup var options: InstallOptions

    func run() async throws {
        try await reporting {
            try options.installation().install(version: Founding.version, isDryRun: options.dryRun) { print($0) }
        }
    }
}

/// `selvage uninstall`.
struct UninstallCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "uninstall", abstract: "Stop the service and remove what selvage install wrote.",
        discussion: """
            This host's workloads lose their network. The node's data stays. To retire the host, run selvage cluster remove first: \
            a stopped voter can cost the cluster its quorum.

                selvage uninstall --dry-run
            """)

    @OptionGroup var options: InstallOptions

    func run() async throws {
        try await reporting {
            try options.installation().uninstall(
                isDryRun: options.dryRun, report: { print($0) },
                dismantle: {
                    // No node has run with options that don't parse.
                    try ((try? DismantleCommand.parse($0)) ?? DismantleCommand.parse([])).run()
                })
        }
    }
}
