// SPDX-License-Identifier: Apache-2.0
import Fields
import Machines
import Manifest
import Topology

/// One change of one object, as `POST /v1/edits` takes it. Values are spelled as in manifests.
package struct Edit: Sendable {
    /// The commands of the same names.
    package enum Action: String, Sendable, CaseIterable {
        case create, set, add, remove, rename, delete
    }

    /// Limits of one request. Each edit reads its object again, which may have 65,536 addresses.
    package static let maxPerRequest = 16
    package static let maxFields = 256

    let action: Action
    let kind: ObjectKind
    let name: String
    let arguments: Value

    package static let schema = Schema.named(
        "Edit",
        [
            .init("action", .string(values: Action.allCases.map(\.rawValue)), required: true, "The kind of change."),
            .init("kind", .string(values: ObjectKind.editable.map(\.name)), required: true, "The kind of object."),
            .init(
                "name", .string(), required: true,
                "The object. For an existing one, a unique suffix of its name is enough."),
            .init(
                "fields", .map(.any),
                "`create`, `set`: values by key, or by a path such as `dns.ttl`. `null` restores a default."),
            .init(
                "expected", .map(.any),
                "`set`: refuse unless these keys still have the values of `/v1/export`; `null` for none."),
            .init("list", .string(), "`add`, `remove`: the key or path of a list."),
            .init(
                "items", .array(.any),
                "`add`, `remove`: the items. To remove a single item, some of its keys are enough."),
            .init("before", .string(), "`add`: insert before the item with this id or position."),
            .init("to", .string(), "`rename`: the new name."),
            .init("cascade", .boolean, "`delete`: also delete dependent objects."),
        ])

    /// - Parameter value: must fit ``schema``.
    package init(_ value: Value) throws {
        name = value["name"]?.text ?? ""
        guard let action = value["action"]?.text.flatMap(Action.init),
            let kind = value["kind"]?.text.flatMap(ObjectKind.named)
        else { throw MachineError(.invalid, name, "the edit has no action or kind", "add both") }
        (self.action, self.kind, arguments) = (action, kind, value)
        let (required, optional): ([String], [String]) =
            switch action {
            case .create: ([], ["fields"])
            case .set: (["fields"], ["expected"])
            case .add: (["list", "items"], ["before"])
            case .remove: (["list", "items"], [])
            case .rename: (["to"], [])
            case .delete: ([], ["cascade"])
            }
        if let missing = required.first(where: { value[$0] == nil }) {
            throw MachineError(.invalid, name, "\(action) needs \(missing)", "add it to the edit")
        }
        if let extra = value.members.first(where: {
            !(required + optional + ["action", "kind", "name"]).contains($0.key)
        }) {
            throw MachineError(.invalid, name, "\(action) takes no \(extra.key)", "remove it from the edit")
        }
        if fields.count > Self.maxFields {
            throw MachineError(.invalid, name, "the edit has more than \(Self.maxFields) fields", "split it")
        }
    }

    var fields: [Value.Member] { arguments["fields"]?.members ?? [] }
}

extension ObjectKind {
    package static let editable = all.filter { $0.layout != .absent }

    /// The keys that an object of this kind has in a manifest. Some of them stand for other objects.
    package var editableKeys: [Key] {
        (type.keys + companions.flatMap { $0.type.keys } + (layout == .devices ? DeviceSections.fields.map(\.key) : []))
            .written(in: .manifest)
    }

    /// The kinds whose keys a manifest has beside this kind's own, such as a tenant's `expect`.
    var companions: [ObjectKind] { layout == .inTenant ? Self.all.filter { $0.layout == .tenantField } : [] }
}

/// Declares the keys of a device that stand for ports.
private struct DeviceSections: Record {
    var links: [Link] = []
    var ports: [String] = []

    static let blank = DeviceSections()
    static let fields: [Field] = [
        Field("links", \.links, .records(), "Links to other devices"), Field("ports", \.ports, .list(.name), "Ports"),
    ]
}
