// SPDX-License-Identifier: Apache-2.0
import Answers
import ArgumentParser
import Client
import Editing
import Fields
import FoundationEssentials
import Glibc
import Linux
import Manifest
import Topology

/// `selvage edit`.
struct EditorCommand: ReportingCommand {
    static let configuration = CommandConfiguration(
        commandName: "edit", abstract: "Edit an object in your text editor.",
        discussion: """
            Opens the object as YAML in $VISUAL or $EDITOR, and applies the keys that you change. If the change is \
            rejected, the editor reopens and shows the reason. Edits that weren't applied are saved to a file for use \
            with --resume.

                selvage edit router shop/gw

            \(ExitStatus.help)
            """)
    @OptionGroup var object: ObjectArguments
    @Option(help: .init("Resume from the file saved by an earlier edit.", valueName: "file"), completion: .file())
    var resume: String?
    @OptionGroup var change: ChangeOptions
    @OptionGroup var client: ClientOptions

    func perform() async throws {
        let (name, current) = try await load()
        let file = try resume.map(EditedFile.init(resuming:)) ?? EditedFile(creating: current)
        let header = "\(try object.kind.words) \(name). Save and quit to apply your changes."
        var (comment, refused) = (header, nil as (text: String, error: any Error)?)
        let plan: PlanAnswer
        do {
            while true {
                let text = try file.edit(comment: comment)
                if let refused, refused.text == text { throw refused.error }
                do {
                    plan = try await client.edit(.set, object.kind, name, file.changes(), query: change.query)
                    break
                } catch  where isatty(STDIN_FILENO) == 1 {
                    refused = (text, error)
                    comment = "\(header)\nNot applied; quit without editing to cancel.\n\("\(error)" as TerminalText)"
                    guard ExitStatus.of(error) == ExitStatus.conflict else { continue }
                    comment +=
                        "\nSaving again overwrites these new values:\n" + (try file.rebase(onto: try await load().text))
                }
            }
        } catch {
            throw Complaint(
                "\(error)\nyour edits were saved: selvage edit \(object.kindName) \(name) --resume \(file.path)",
                ExitStatus.of(error))
        }
        if plan.applied || plan.items.isEmpty {
            file.remove()
        } else {
            note("to apply it: selvage edit \(object.kindName) \(name) --resume \(file.path)")
        }
        try change.report(plan)
    }

    private func load() async throws -> (name: String, text: String) {
        let response = try await client.call(
            "GET", "/v1/export", query: [("kind", object.kind.name), ("name", object.name)])
        return (response.headers["selvage-name"] ?? object.name, String(decoding: response.body, as: UTF8.self))
    }
}

/// The text that the user edits, and beside it the text that it started from. Their directory is private: they may have secrets.
private struct EditedFile {
    let path: String
    private var basePath: String { path + ".base" }
    private static let commentPrefix = "#: "

    init(resuming path: String) throws {
        self.path = path
        guard access(basePath, R_OK) == 0 else {
            throw Complaint("--resume \(path): expected a file saved by selvage edit", ExitStatus.usage)
        }
    }

    init(creating text: String) throws {
        var template = Array(
            FileManager.default.temporaryDirectory.appending(path: "selvage-edit-XXXXXX").path.utf8CString)
        guard
            let directory = template.withUnsafeMutableBufferPointer({
                $0.baseAddress.flatMap { mkdtemp($0) }.map { String(cString: $0) }
            })
        else {
            throw Complaint(
                "cannot create a temporary directory: \(String(cString: strerror(errno)))", remedy: "set TMPDIR")
        }
        path = directory + "/object.yaml"
        try write(text, to: basePath)
        try write(text == "{}\n" ? "" : ManifestWriter.compacting(text), to: path)
    }

    /// Runs the editor, and returns the user's text. The comment stands below it, so that line numbers in errors stay right.
    func edit(comment: String) throws -> String {
        try write(
            try text() + comment.split(whereSeparator: \.isNewline).map { Self.commentPrefix + $0 + "\n" }.joined(),
            to: path)
        // The variables may have arguments. The editor must stay in this process group to use the terminal.
        let script = #"eval "exec ${VISUAL:-${EDITOR:-$(command -v editor || echo vi)}} \"\$0\"""#
        let interrupt = signal(SIGINT, SIG_IGN)
        defer { signal(SIGINT, interrupt) }
        guard try Spawn(program: "/bin/sh", arguments: ["sh", "-c", script, path]).run() == 0 else {
            throw Complaint("the editor failed, so nothing was applied", remedy: "check $VISUAL and $EDITOR")
        }
        return try text()
    }

    /// The keys that the user changed, with the values that they must still have in the cluster.
    func changes() throws -> Value {
        let (base, text) = (try YAMLReader.parse(ManifestFile.text(at: basePath), file: basePath), try text())
        let shown = try YAMLReader.parse(ManifestWriter.compacting(ManifestFile.text(at: basePath)), file: basePath)
        // An emptied file cancels, as in Git.
        let edited = text.allSatisfy(\.isWhitespace) ? base : try YAMLReader.parse(text, file: path)
        guard edited.isObject else { throw Complaint("\(path): expected KEY: VALUE lines") }
        if let empty = edited.members.first(where: \.value.isNull) {
            throw Complaint(
                "\(path):\(empty.position.line): \(empty.key) has no value",
                remedy: "fill it in, or delete the line to restore the default"
            )
        }
        let keys = Set((base.members + edited.members).map(\.key)).filter {
            base[$0] != edited[$0] && shown[$0] != edited[$0]
        }
        func values(_ record: Value) -> Value { Value(.object(keys.map { .init($0, record[$0] ?? .null) })) }
        return ["fields": values(edited), "expected": values(base)]
    }

    /// Takes the current values of the changed keys as the new base. Returns those that differ, for the user to see.
    func rebase(onto text: String) throws -> String {
        let current = try YAMLReader.parse(text, file: "the object")
        var (base, shown) = (try YAMLReader.parse(ManifestFile.text(at: basePath), file: basePath), [:] as Value)
        for key in try changes()["fields"]?.members.map(\.key) ?? [] where base[key] != current[key] {
            (base[key], shown[key]) = (current[key], current[key] ?? .null)
        }
        try write(ManifestWriter.write(fields: base), to: basePath)
        return ManifestWriter.write(fields: shown)
    }

    func remove() {
        unlink(path)
        unlink(basePath)
        rmdir(URL(fileURLWithPath: path).deletingLastPathComponent().path)
    }

    private func text() throws -> String {
        let lines = try ManifestFile.text(at: path).split(omittingEmptySubsequences: false) {
            $0 == "\n" || $0 == "\r\n"
        }
        let text = lines.filter { !$0.hasPrefix(Self.commentPrefix) }.joined(separator: "\n")
        return text.hasSuffix("\n") ? text : text + "\n"
    }

    private func write(_ text: String, to path: String) throws {
        try Data(text.utf8).write(to: URL(fileURLWithPath: path), options: .atomic)
    }
}
