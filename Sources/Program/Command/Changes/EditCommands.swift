// SPDX-License-Identifier: Apache-2.0
import Answers
import ArgumentParser
import Editing
import Fields
import Topology

/// The object that a command changes.
struct ObjectArguments: ParsableArguments {
    @Argument(
        help: .init("The object kind: \(ObjectKind.editable.map(\.name).joined(separator: ", ")).", valueName: "kind"),
        completion: .objectKinds)
    var kindName: String
    @Argument(
        help: """
            The object, as TENANT/NAME, or TENANT/DEVICE/NAME for a port. For an existing object, a unique suffix is \
            enough.
            """,
        completion: .objectNames)
    var name: String

    var kind: ObjectKind { get throws { try Objects.kind(kindName) } }

    func fields(_ words: [String]) throws -> Value {
        var (fields, rest) = try FileValues.fields(in: PackedArguments.unpack(words), of: kind)
        for member in try Assignments.fields(rest, among: kind.editableKeys).members {
            let earlier = fields[member.key]?.items
            fields[member.key] = earlier.map { .array($0 + member.value.items) } ?? member.value
        }
        return ["fields": fields]
    }

    /// - Parameter words: the list's key, then the item. A kind with only one list needs no key.
    func items(_ packed: [String]) throws -> Value {
        let words = PackedArguments.unpack(packed)
        let keys = try kind.editableKeys
        let lists = keys.filter { $0.shape == .list }.map(\.name)
        let isImplied = lists.count == 1 && (try? FieldPath(words[0], among: keys)) == nil
        let (list, rest) = isImplied ? (lists[0], words) : (words[0], Array(words.dropFirst()))
        guard !rest.isEmpty, !list.contains("=") else {
            throw Complaint(
                "specify a list, then the item",
                remedy: "the lists of a \(kindName) are: \(lists.joined(separator: ", "))",
                ExitStatus.usage)
        }
        let isBlockList =
            try kind == AddressGroup.kind && list == "addresses" && !rest.contains { $0.isEmpty || $0.hasPrefix("[") }
        let items =
            try isBlockList
            ? FileValues.addresses(in: rest) : Assignments.items(rest, of: FieldPath(list, among: keys).key)
        return ["list": .string(list), "items": .array(items)]
    }
}

extension CompletionKind {
    /// The keys of the kind that the command line names, or those of an item after the name of a list.
    fileprivate static func keys(ofLists: Bool) -> CompletionKind {
        .custom { words, index, prefix in
            let keys = words.lazy.compactMap { try? Objects.kind($0) }.first?.editableKeys ?? []
            let lists = keys.filter { $0.shape == .list || $0.shape == .map }
            let named = lists.first { words.prefix(index).contains($0.name) }
            let offered = (ofLists ? named?.inner.written(in: .manifest) : keys)?.filter { !$0.isSuperseded }
            let all = offered?.map { $0.name + "=" } ?? lists.map(\.name)
            return all.filter { $0.hasPrefix(prefix) }
        }
    }
}

/// `selvage create`.
struct CreateCommand: ReportingCommand {
    static let configuration = CommandConfiguration(
        commandName: "create", abstract: "Create an object, and its tenant if necessary.",
        discussion: """
            Keys and values are the same as in manifests. Separate list items with commas, and use dots for nested \
            keys.

                selvage create bridge shop/lan subnet=10.0.1.0/24 dhcp=true
                selvage create router shop/gw links=lan outside=hosts
                selvage create port shop/lan/vm address=10.0.1.11

            \(ExitStatus.help)
            """)
    @OptionGroup var object: ObjectArguments
    @Argument(help: .init("The object's settings.", valueName: "key=value"), completion: .keys(ofLists: false))
    var fields: [String] = []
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
        commandName: "set", abstract: "Change an object's settings.",
        discussion: """
            Keys and values are the same as in manifests. An empty value restores the default. The keys addresses, \
            sshKeys, snippet and userData also take @FILE, or @- for standard input.

                selvage set port shop/lan/vm security=web,ssh
                selvage set bridge shop/lan dhcp.lease=1h description=
                selvage set tenant shop protected=strict
                selvage set address-group shop/blocked addresses=@drop.txt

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
        commandName: "add", abstract: "Add a rule, pool member, route or other list item to an object.",
        discussion: """
            Adding an item that is already in the list has no effect.

                selvage add security-group shop/web in protocol=tcp port=443
                selvage add router shop/gw publish port=2200 to=vm target=22
                selvage add pool shop/www members 10.0.1.11 10.0.1.12
                selvage add chain shop/edge rules source=198.51.100.10 action=drop --before 1

            \(ExitStatus.help)
            """)
    @OptionGroup var object: ObjectArguments
    @Argument(
        help: .init(
            "The name of the list, followed by values or by one item's KEY=VALUE pairs.", valueName: "list item"),
        completion: .keys(ofLists: true)) var words: [String]
    @Option(help: .init("Insert before the item with this ID or position. Default: append.", valueName: "id"))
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
        commandName: "remove", abstract: "Remove a rule, pool member, route or other list item from an object.",
        discussion: """
            Specify the item as you would for selvage add, by its ID, or by any keys that identify it uniquely. To \
            delete a whole object, use selvage delete.

                selvage remove security-group shop/web in protocol=tcp port=443
                selvage remove router shop/gw publish port=2200

            \(ExitStatus.help)
            """)
    @OptionGroup var object: ObjectArguments
    @Argument(
        help: .init(
            "The name of the list, followed by values or by one item's KEY=VALUE pairs.", valueName: "list item"),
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
    @Argument(help: "The new name, without the tenant or device prefix.") var newName: String
    @OptionGroup var change: ChangeOptions
    @OptionGroup var client: ClientOptions

    func perform() async throws {
        try change.report(
            try await client.edit(.rename, object.kind, object.name, ["to": .string(newName)], query: change.query))
    }
}
