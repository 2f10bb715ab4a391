// SPDX-License-Identifier: Apache-2.0
import Fields
import Topology

/// The JSON schemas of the API.
package enum Schemas {
    package typealias Property = Schema.Property
    package static let revision = Schema.integer(0...Int.max)

    package static func object(_ kind: ObjectKind) -> Schema {
        let common = [
            Property("name", .name(kind.naming.rawValue), "`\(kind.naming.parts.joined(separator: "/"))`."),
            Property("created", revision, "The revision that created it. Ignored in requests."),
            Property("revision", revision, "The revision that changed it last. Ignored in requests: use If-Match."),
        ]
        let derived =
            kind == Bridge.kind ? [Property("mtu", .integer(), "The MTU for its workloads. Ignored in requests.")] : []
        return .named(kind.title, kind.type.keys.properties + common + derived)
    }

    static func page(_ kind: ObjectKind) -> Schema {
        .named(
            "\(kind.name.prefix(1).uppercased())\(kind.name.dropFirst())Page",
            [
                Property("revision", revision, required: true, "The revision of the topology."),
                Property("items", .array(object(kind)), required: true, "In order of name."),
                Property("next", .string(), "The cursor for the next page; absent on the last."),
            ])
    }

    package static let wait = Schema.named(
        "Wait",
        [
            Property("revision", revision, required: true, "The revision."),
            Property("applied", .array(.string()), required: true, "Nodes that applied the change."),
            Property(
                "lagging", .array(.string()), required: true, "Running nodes that didn't apply the change in time."),
            Property("unreachable", .array(.string()), required: true, "Nodes that can't be reached."),
            Property("reasons", .map(.string()), "Why each lagging node blocks turning encryption on or off."),
        ])
    package static let change = Schema.named(
        "Change",
        [
            Property("revision", revision, required: true, "The revision of the topology after the change."),
            Property("wait", wait, "The nodes' progress, if the request waited."),
            Property("dependents", .array(.string()), "The dependent objects that `cascade` deleted."),
            Property("disconnects", .array(.string()), "The ports in use that it disconnected."),
            Property("note", .string(), "Warnings, one on each line."),
        ])
}
