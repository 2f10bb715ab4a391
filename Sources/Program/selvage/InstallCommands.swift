// SPDX-License-Identifier: Apache-2.0
import ArgumentParser
import Command
import Founding
import Installer

struct InstallOptions: ParsableArguments {
    @Option(
        help: """
            Installation prefix for the binary, plugins and shell completions. Default: the prefix of the existing \
            installation, or /usr/local.
            """
    )
    var prefix: String?
    @Option(help: "Use this directory as the file system root, to build a package or a disk image.") var root: String?
    @Flag(help: "Change files only, without stopping or restarting the service.") var filesOnly = false
    @Flag(help: "Show the changes without applying them.") var dryRun = false

    func validate() throws {
        // A script's unset variable must not select the running host.
        if root == "" { throw ValidationError("--root is empty: specify a directory, or omit --root for this host") }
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
        commandName: "install",
        abstract: "Install or upgrade Selvage from this binary, with its service, plugins and shell completions.",
        discussion: """
            Requires root. Restarts the service if it is running. Fails if Selvage was installed by a package manager.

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
        commandName: "uninstall", abstract: "Stop the service and remove the files created by selvage install.",
        discussion: """
            Workloads on this host lose connectivity. The node's data directory is kept. To decommission the host, run \
            selvage cluster remove first, because stopping a voter can cause a loss of quorum.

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
