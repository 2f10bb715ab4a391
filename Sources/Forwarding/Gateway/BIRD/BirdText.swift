// SPDX-License-Identifier: Apache-2.0
import Wire

/// Builds parts of a configuration in the language of BIRD 2, as lines. Statements that are `nil` are left out.
package enum BirdText {
    package static func block(_ head: String, _ statements: [String?]) -> [String] {
        ["\(head) {"] + statements.compactMap { $0.map { "  \($0);" } } + ["}"]
    }

    /// A filter that accepts the routes that its statements don't reject.
    package static func filter(_ name: String, _ statements: [String?]) -> [String] {
        block("filter \(name)", statements + ["accept"])
    }

    /// A protocol of static routes; nothing if there are none. The family's digit is appended to its name.
    package static func routes(_ name: String, _ family: AddressFamily, _ routes: [String]) -> [String] {
        if routes.isEmpty { return [] }
        return block("protocol static \(name)\(family.rawValue)", [family.keyword] + routes.map { "route \($0)" })
    }

    /// A protocol that writes routes to the kernel's main table, where they outlive the daemon. The family's digit is appended to
    /// the names of protocol and filter.
    static func kernel(_ name: String, _ family: AddressFamily, paths: Int, filter: String, _ statements: [String?])
        -> [String]
    {
        let options = [
            "merge paths \(paths > 1 ? "on limit \(paths)" : "off")", "scan time 10", "persist yes",
            "graceful restart yes",
            "\(family.keyword) { import none; export filter \(filter)\(family.rawValue); }",
        ]
        return Self.filter("\(filter)\(family.rawValue)", statements)
            + block("protocol kernel \(name)\(family.rawValue)", options)
    }

    /// The whole file of a daemon that a node runs.
    ///
    /// - Parameter snippet: file with the operator's own configuration.
    static func file(for subject: String, log: String, identifier: IPv4Address, _ lines: [String], snippet: String?)
        -> String
    {
        let head = [
            "# Written by selvage for \(subject): changes here are lost.",
            "log \(log) { info, remote, warning, error, auth, fatal, bug };", "router id \(identifier);",
            "timeformat protocol \"%s\";", "graceful restart wait 3;", "protocol device { scan time 10; }",
        ]
        return (head + lines).fileText + (snippet.map { "include \"\($0)\";\n" } ?? "")
    }
}
