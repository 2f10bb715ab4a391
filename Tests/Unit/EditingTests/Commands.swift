// SPDX-License-Identifier: Apache-2.0
import Editing
import Fields
import Machines
import Manifest
import Topology

extension Topology {
    /// The result of an edit. Throws its first mistake.
    func edited(_ body: (inout Editor) throws -> Void) throws -> Topology {
        var editor = Editor(self)
        try body(&editor)
        if let first = editor.reading.mistakes.first {
            throw MachineError(.invalid, first.object, first.reason, first.remedy)
        }
        return editor.topology
    }

    func edited(_ action: String, _ kind: ObjectKind, _ name: String, _ arguments: Value) throws -> Topology {
        var edit: Value = ["action": .string(action), "kind": .string(kind.name), "name": .string(name)]
        edit.members += arguments.members
        return try edited { try $0.apply(Edit(edit)) }
    }

    /// Runs a command line without `selvage`. An underscore stands for a space within a word.
    func running(_ line: String) throws -> Topology {
        let words = line.split(separator: " ").map { String($0.map { $0 == "_" ? " " : $0 }) }
        guard let kind = ObjectKind.named(words[1]) else { throw MachineError(.invalid, words[1], "is no kind", "") }
        let rest = Array(words[3...])
        let arguments: Value =
            switch words[0] {
            case "rename": ["to": .string(rest[0])]
            case "add", "remove":
                [
                    "list": .string(rest[0]),
                    "items": .array(
                        try Assignments.items(Array(rest[1...]), of: FieldPath(rest[0], among: kind.editableKeys).key)),
                ]
            default: ["fields": try Assignments.fields(rest, among: kind.editableKeys)]
            }
        return try edited(words[0], kind, words[2], arguments)
    }

    func merging(_ manifest: String) throws -> Topology {
        try edited { try $0.merge(manifest: YAMLReader.parse(manifest, file: "m")) }
    }

    var export: String { ManifestWriter.write(self) }
}
