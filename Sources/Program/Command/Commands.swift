// SPDX-License-Identifier: Apache-2.0
import ArgumentParser
import Fields

/// Commands that query nodes, grouped as in the help.
package enum Commands {
    package static let topology: [any ParsableCommand.Type] = [
        ApplyCommand.self, DiffCommand.self, CheckCommand.self, GetCommand.self, DescribeCommand.self,
        FindCommand.self, CreateCommand.self, SetCommand.self, AddCommand.self, RemoveCommand.self, RenameCommand.self,
        EditorCommand.self,
        DeleteCommand.self,
        BindCommand.self,
        UnbindCommand.self, ReleaseCommand.self, MigrateCommand.self, AttachCommand.self, DetachCommand.self,
        MemberCommand.self,
        ExportCommand.self, WatchCommand.self, HistoryCommand.self, UndoCommand.self, ConfirmCommand.self,
        TopologyCommand.self,
    ]
    package static let why: [any ParsableCommand.Type] = [
        ConsoleCommand.self, ObserveCommand.self, CaptureCommand.self, ReachCommand.self, SuggestCommand.self,
        TraceCommand.self,
        FlowsCommand.self,
        StateCommand.self, RulesCommand.self, DatapathCommand.self,
        TunnelsCommand.self, BGPCommand.self, StatusCommand.self, DoctorCommand.self, LogLevelCommand.self,
    ]
    package static let cluster: any ParsableCommand.Type = ClusterCommand.self
    package static let maintenance: [any ParsableCommand.Type] = [DrainCommand.self, UndrainCommand.self]
    package static let use: any ParsableCommand.Type = UseCommand.self
    package static let remote: any ParsableCommand.Type = RemoteCommand.self
    package static let lab: any ParsableCommand.Type = LabCommand.self

    /// Runs the supervisor of a lab and exits, if the arguments name it. Call this before the first `await`.
    package static func superviseLab(if arguments: ArraySlice<String>) {
        if arguments.starts(with: ["lab", "supervise"]) { LabCommand.Supervise.main(Array(arguments.dropFirst(2))) }
    }

    /// Returns the arguments to parse, and arranges that a failed write to standard output fails the command.
    package static func prepare(_ arguments: [String]) -> [String] {
        StandardOutput.checkAtExit()
        return PackedArguments.pack(arguments)
    }

    /// Exits like `ParsableCommand.exit(withError:)`, but hides secrets in the arguments that the message quotes.
    package static func exit(_ root: any ParsableCommand.Type, with error: any Error) -> Never {
        let status = root.exitCode(for: error)
        if status.isSuccess || error is ExitCode { root.exit(withError: error) }
        note(lines: TerminalText(stringLiteral: root.fullMessage(for: error)))
        root.exit(withError: status)
    }

    /// The message for arguments that begin with an unknown subcommand.
    package static func misspelling(in arguments: ArraySlice<String>, of command: any ParsableCommand.Type) -> String? {
        let known = command.configuration.subcommands
        guard let word = arguments.first, !word.hasPrefix("-"), word != "help", !known.isEmpty else { return nil }
        if let next = known.first(where: { $0.configuration.commandName == word }) {
            return misspelling(in: arguments.dropFirst(), of: next)
        }
        // The word may be an argument of the default.
        if command.configuration.defaultSubcommand != nil { return nil }
        let names = known.map { $0.configuration }.filter(\.shouldDisplay).compactMap(\.commandName)
        let hint = equivalents[word].map { "see selvage \($0) --help" } ?? suggestion(word, names)
        return "\(word) isn't a command: \(hint)"
    }

    /// Commands by the names that other tools have for them.
    private static let equivalents = [
        "audit": "history", "rollback": "undo", "revert": "undo", "backup": "cluster snapshot save",
        "restore": "cluster snapshot restore", "bootstrap": "cluster init", "tcpdump": "capture", "pcap": "capture",
        "conntrack": "state", "validate": "check", "cordon": "drain", "uncordon": "undrain",
    ]
}
