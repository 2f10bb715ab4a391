// SPDX-License-Identifier: Apache-2.0
import Answers
import ArgumentParser
import Editing
import Fields
import Topology

/// The object that a command changes.
struct ObjectArguments: ParsableArguments {
    @Argument(
        help: .init("One of: \(ObjectKind.editable.map(\.name).joined(separator: ", ")).", valueName: "kind"),
        completion: .objectKinds)
    var kindName: String
    @Argument(
        help: "TENANT/NAME, or TENANT/DEVICE/NAME for a port. For an existing object, a unique end is enough.",
        completion: .objectNames)
    var name: String

    var kind: ObjectKind { get throws { try Objects.kind(kindName) } }

    func fields(_ words: [String]) throws -> Value {
        ["fields": try Assignments.fields(words, among: kind.editableKeys)]
    }

    /// - Parameter words: the list's key, then the item. A kind with only one list needs no key.
    func items(_ words: [String]) throws -> Value {
        let keys = try kind.editableKeys
        let lists = keys.filter { $0.shape == .list }.map(\.name)
        let isImplied = lists.count == 1 && (try? FieldPath(words[0], among: keys)) == nil
        let (list, rest) = isImplied ? (lists[0], words) : (words[0], Array(words.dropFirst()))
        guard !rest.isEmpty, !list.contains("=") else {
            throw Complaint(
                "name a list, then the item\n    the lists of a \(kindName) are: \(lists.joined(separator: ", "))",
                ExitStatus.usage)
        }
        return [
            "list": .string(list), "items": .array(try Assignments.items(rest, of: FieldPath(list, among: keys).key)),
        ]
    }
}

extension CompletionKind {
    /// The keys of the kind that the command line names, or those of an item after the name of a list.
    fileprivate static func keys(ofLists: Bool) -> CompletionKind {
        .custom { words, index, prefix in
            let keys = words.lazy.compactMap { try? Objects.kind($0) }.first?.editableKeys ?? []
            let lists = keys.filter { $0.shape == .list || $0.shape == .map }
            let named = lists.first { words.prefix(index).contains($0.name) }
            let all = (ofLists ? named?.inner.written(in: .manifest) : keys)?.map { $0.name + "=" } ?? lists.map(\.name)
            return all.filter { $0.hasPrefix(prefix) }
        }
    }
}

/// `selvage create`.
struct CreateCommand: ReportingCommand {
    static let configuration = CommandConfiguration(
        commandName: "create", abstract: "Create an object, and its tenant if that is new.",
        discussion: """
            Keys and values are those of manifests. Commas separate the items of a list, and dots lead into nested keys.

                selvage create bridge shop/lan subnet=10.0.1.0/24 dhcp=true
                selvage create router shop/gw links=lan outside=hosts
                selvage create port shop/lan/vm address=10.0.1.11

            \(ExitStatus.help)
            """)
    @OptionGroup var object: ObjectArguments
    @Argument(help: .init("Its settings.", valueName: "key=value"), completion: .keys(ofLists: false)) var fields:
        [String] = []
    @OptionGroup var change: ChangeOptions
    @OptionGroup var client: ClientOptions

    func perform() async throws {
        try change.report(
            try await client.edit(.create, object.kind, object.name, object.fields(fields), query: change.query))
    }
}

/// `selvage set`.
struct SetCommand: ReportingCommand {
    static let configuration = CommandConfiguration(
        commandName: "set", abstract: "Change keys of an object.",
        discussion: """
            Keys and values are those of manifests. An empty value restores the default.

                selvage set port shop/lan/vm security=web,ssh
                selvage set bridge shop/lan dhcp.lease=1h description=
                selvage set tenant shop protected=true

            \(ExitStatus.help)
            """)
    @OptionGroup var object: ObjectArguments
    @Argument(help: .init("The new settings.", valueName: "key=value"), completion: .keys(ofLists: false)) var fields:
        [String]
    @OptionGroup var change: ChangeOptions
    @OptionGroup var client: ClientOptions

    func perform() async throws {
        try change.report(
            try await client.edit(.set, object.kind, object.name, object.fields(fields), query: change.query))
    }
}

/// `selvage add`.
struct AddCommand: ReportingCommand {
    static let configuration = CommandConfiguration(
        commandName: "add", abstract: "Add a rule, member, route or other item to a list of an object.",
        discussion: """
            Adding an item that the list has already changes nothing.

                selvage add security-group shop/web in protocol=tcp port=443
                selvage add router shop/gw publish port=2200 to=vm target=22
                selvage add pool shop/www members 10.0.1.11 10.0.1.12
                selvage add chain shop/edge rules source=198.51.100.10 action=drop --before 1

            \(ExitStatus.help)
            """)
    @OptionGroup var object: ObjectArguments
    @Argument(
        help: .init("The list's key, then values or the KEY=VALUE pairs of one item.", valueName: "list item"),
        completion: .keys(ofLists: true)) var words: [String]
    @Option(help: .init("Insert before the item with this id or position. Default: append.", valueName: "id"))
    var before: String?
    @OptionGroup var change: ChangeOptions
    @OptionGroup var client: ClientOptions

    func perform() async throws {
        var arguments = try object.items(words)
        arguments["before"] = before.map(Value.string)
        try change.report(try await client.edit(.add, object.kind, object.name, arguments, query: change.query))
    }
}

/// `selvage remove`.
struct RemoveCommand: ReportingCommand {
    static let configuration = CommandConfiguration(
        commandName: "remove", abstract: "Remove an item from a list of an object.",
        discussion: """
            Name the item as for selvage add, by its id, or by keys that no other item has. selvage delete removes whole objects.

                selvage remove security-group shop/web in protocol=tcp port=443
                selvage remove router shop/gw publish port=2200

            \(ExitStatus.help)
            """)
    @OptionGroup var object: ObjectArguments
    @Argument(
        help: .init("The list's key, then values or the KEY=VALUE pairs of one item.", valueName: "list item"),
        completion: .keys(ofLists: true)) var words: [String]
    @OptionGroup var change: ChangeOptions
    @OptionGroup var client: ClientOptions

    func perform() async throws {
        try change.report(
            try await client.edit(.remove, object.kind, object.name, object.items(words), query: change.query))
    }
}

/// `selvage rename`.
struct RenameCommand: ReportingCommand {
    static let configuration = CommandConfiguration(
        commandName: "rename", abstract: "Rename an object, and update all references to it.",
        discussion: """
            Ports keep their bindings, MACs and leases. Renaming a bridge or router resets its tracked and NAT connections.

                selvage rename port shop/lan/vm www

            \(ExitStatus.help)
            """)
    @OptionGroup var object: ObjectArguments
    @Argument(help: "The new name, without tenant and device.") var newName: String
    @OptionGroup var change: ChangeOptions
    @OptionGroup var client: ClientOptions

    func perform() async throws {
        try change.report(
            try await client.edit(.rename, object.kind, object.name, ["to": .string(newName)], query: change.query))
    }
}
