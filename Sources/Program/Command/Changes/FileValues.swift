// SPDX-License-Identifier: Apache-2.0
import Fields
import Manifest
import Topology
import Wire

/// Values of the editing commands that come from a file, as `@FILE`, or from standard input, as `@-`.
enum FileValues {
    /// Keys whose values are whole texts. For other keys, `@` is an ordinary character.
    private static let textKeys = ["userData", "snippet"]
    /// One IPv6 range can expand to 254 networks. The bound exceeds a group's size, because lists repeat entries.
    private static let maxExpanded = 4 * AddressGroup.membersPerGroup

    /// Takes the words that need more than `Assignments` can do. Returns their fields, and the other words.
    static func fields(in words: [String], of kind: ObjectKind) throws -> (fields: Value, rest: [String]) {
        var fields: Value = [:]
        var rest: [String] = []
        for word in words {
            let key = String(word.prefix { $0 != "=" })
            let value = String(word.dropFirst(key.count + 1))
            if kind == AddressGroup.kind, key == "addresses", !value.isEmpty, !value.hasPrefix("[") {
                fields[key] = .array((fields[key]?.items ?? []) + (try addresses(in: [value])))
            } else if textKeys.contains(key), value.hasPrefix("@") {
                fields[key] = .string(try ManifestFile.text(at: String(value.dropFirst())))
            } else if key == "sshKeys", value.hasPrefix("@") {
                let lines = try ManifestFile.text(at: String(value.dropFirst())).split(whereSeparator: \.isNewline)
                let keys = lines.filter { !$0.hasPrefix("#") && !$0.allSatisfy(\.isWhitespace) }
                fields[key] = .array((fields[key]?.items ?? []) + keys.map { .string(String($0)) })
            } else {
                rest.append(word)
            }
        }
        return (fields, rest)
    }

    /// The networks of an address group. Each word is a file, `-`, or a text in the format of ``AddressList``.
    static func addresses(in words: [String]) throws -> [Value] {
        var expanded = 0
        return try words.flatMap { word -> [Value] in
            let path = word == "-" ? word : word.hasPrefix("@") ? String(word.dropFirst()) : nil
            var entries = AddressList.entries(in: try path.map { try ManifestFile.text(at: $0) } ?? word)
            let name = path.map { $0 == "-" ? "standard input" : $0 }
            do throws(AddressList.AmbiguousLine) {
                entries = try AddressList.resolvingPairs(in: entries, isFile: path != nil)
            } catch {
                throw Complaint("\(name ?? "the list"):\(error.line): \(error.reason)", remedy: "\(error.remedy)")
            }
            if entries.isEmpty {
                // A failed download must not empty a block list.
                throw Complaint("\(name ?? "the list"): has no addresses", remedy: "to empty a group, set addresses=[]")
            }
            return try entries.flatMap { entry -> [Value] in
                if let networks = entry.text.utf8.contains(UInt8(ascii: "-"))
                    ? AddressList.networks(inRange: entry.text) : nil
                {
                    expanded += networks.count
                    guard expanded <= maxExpanded else {
                        throw Complaint(
                            "\(name ?? "the list"):\(entry.line): the ranges up to here need \(expanded) networks",
                            remedy:
                                "an address group holds \(AddressGroup.membersPerGroup): round the ranges to whole networks"
                        )
                    }
                    return networks.map(Value.text)
                }
                guard let name, IPAddress(entry.text) == nil, (try? Prefix(parsing: entry.text)) == nil else {
                    return [.string(entry.text)]
                }
                if entry.text.contains("-") {
                    throw Complaint(
                        "\(name):\(entry.line): \(entry.text.prefix(100)) is not a range",
                        remedy: "write two addresses of one family, the lower one first")
                }
                let reading = Reading(.manifest)
                if let network = reading.read(.addressOrNetwork, .string(entry.text), "", "the entry") {
                    return [.text(network)]
                }
                let mistake = reading.mistakes.first
                throw Complaint(
                    "\(name):\(entry.line): \((mistake?.reason ?? "").prefix(200))",
                    remedy: "\(mistake?.remedy ?? "correct it")"
                )
            }
        }
    }
}
