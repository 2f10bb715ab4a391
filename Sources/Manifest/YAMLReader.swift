// SPDX-License-Identifier: Apache-2.0
import Fields
import Topology
import Yams

/// Parses YAML into a ``Value`` with positions.
enum YAMLReader {
    /// - Parameter isBounded: whether ``ManifestLimits`` hold.
    static func parse(_ text: String, file: String, isBounded: Bool = true) throws(ManifestError) -> Value {
        func failure(_ reason: String, _ remedy: String, line: Int = 0) -> ManifestError {
            ManifestError(file: file, items: [.init(line: line, column: 0, object: "", reason: reason, remedy: remedy)])
        }
        if isBounded, text.utf8.count > ManifestLimits.bytes {
            throw failure(
                "the file has more than \(ManifestLimits.bytes) bytes", "split the manifest into smaller ones")
        }
        // Nested aliases expand without bound, already inside the parser.
        if let line = lineOfAlias(text) {
            throw failure("aliases of anchors are not supported", "write out what & and * stand for", line: line)
        }
        let root: Node?
        do { root = try Yams.compose(yaml: text) } catch let error as YamlError {
            throw ManifestError(file: file, items: [describe(error, text)])
        } catch { throw failure("not YAML: \(error)", "correct the file") }
        guard let root else {
            throw failure("the file is empty", "draw at least one tenant; cluster-examples/ has files to begin with")
        }
        var left = isBounded ? ManifestLimits.nodes : .max
        let value = convert(root, &left)
        guard left > 0 else {
            throw failure("more than \(ManifestLimits.nodes) values", "split the manifest into smaller ones")
        }
        return value
    }

    /// Only null and whole numbers get a type here: fields decide about all else, so `no` can be a name.
    private static func convert(_ node: Node, _ left: inout Int) -> Value {
        func position(_ node: Node) -> Value.Position {
            .init(line: node.mark?.line ?? 0, column: node.mark?.column ?? 0)
        }
        left -= 1
        var value = Value(.null, at: position(node))
        switch node {
        case .scalar(let scalar):
            let (text, isPlain) = (scalar.string, scalar.style == .plain)
            if isPlain, text.isEmpty || text == "~" || text == "null" { break }
            if isPlain, let number = Int(text), String(number) == text {
                value.content = .integer(number)
            } else {
                value.content = .string(text)
            }
        case .sequence(let items) where left > 0: value.content = .array(items.map { convert($0, &left) })
        case .mapping(let members) where left > 0:
            value.members = members.map {
                .init($0.key.scalar?.string ?? "{...}", convert($0.value, &left), at: position($0.key))
            }
        default: break
        }
        return value
    }

    /// The line of the first alias whose anchor exists. Lookalikes in quotes or comments count too, so the check
    /// needn't agree with the parser about those.
    private static func lineOfAlias(_ text: String) -> Int? {
        let bytes = Array(text.utf8)
        var anchors: Set<ArraySlice<UInt8>> = []
        var aliases: [(name: ArraySlice<UInt8>, line: Int)] = []
        var line = 1
        var at = 0
        while at < bytes.count {
            let byte = bytes[at]
            at += 1
            if byte == 10 { line += 1 }
            guard byte == UInt8(ascii: "&") || byte == UInt8(ascii: "*") else { continue }
            let start = at
            while at < bytes.count, isInName(bytes[at]) { at += 1 }
            if at == start { continue }
            if byte == UInt8(ascii: "&") {
                anchors.insert(bytes[start..<at])
            } else {
                aliases.append((bytes[start..<at], line))
            }
        }
        return aliases.first { anchors.contains($0.name) }?.line
    }

    private static func isInName(_ byte: UInt8) -> Bool {
        (48...57).contains(byte) || (65...90).contains(byte) || (97...122).contains(byte) || byte == UInt8(ascii: "_")
            || byte == UInt8(ascii: "-")
    }

    private static func describe(_ error: YamlError, _ text: String) -> ManifestError.Item {
        func item(_ mark: Mark?, _ reason: String, _ remedy: String) -> ManifestError.Item {
            .init(line: mark?.line ?? 0, column: mark?.column ?? 0, object: "", reason: reason, remedy: remedy)
        }
        switch error {
        case .scanner(_, let problem, let mark, _), .parser(_, let problem, let mark, _),
            .composer(_, let problem, let mark, _):
            return item(mark, "not YAML: \(problem)", "check indentation, quotes and braces near this place")
        case .reader(let problem, _, _, _):
            return item(nil, "not YAML: \(problem)", "write the file as UTF-8 text")
        case .duplicatedKeysInMapping(let duplicates, let context):
            // The library reports the start of the mapping, but the user needs the duplicate's line.
            let line = secondLine(of: duplicates.first ?? "", in: text, from: context.mark.line)
            var found = item(
                context.mark, "\(duplicates.joined(separator: ", ")) is there twice",
                "names in one place must differ: rename or join them")
            if let line { (found.line, found.column) = line }
            return found
        default: return item(nil, "not YAML: \(error)", "correct the file")
        }
    }

    private static func secondLine(of name: String, in text: String, from first: Int) -> (Int, Int)? {
        var indent: Int?
        for (index, line) in text.split(separator: "\n", omittingEmptySubsequences: false).enumerated()
        where index + 1 >= first {
            let body = line.drop { $0 == " " }
            guard body.hasPrefix(name + ":") else { continue }
            let spaces = line.count - body.count
            if indent == spaces { return (index + 1, spaces + 1) }
            if indent == nil { indent = spaces }
        }
        return nil
    }
}

extension Reading {
    func mistake(_ problem: Problem) { mistake(nil, problem.object, problem.reason, problem.remedy) }

    /// Throws the mistakes so far, if there are any.
    func check(_ file: String) throws(ManifestError) {
        if mistakes.isEmpty { return }
        let items = mistakes.map {
            ManifestError.Item(
                line: Int($0.position.line), column: Int($0.position.column), object: $0.object, reason: $0.reason,
                remedy: $0.remedy)
        }
        throw ManifestError(
            file: file,
            items: Array(items.sorted { ($0.line, $0.column) < ($1.line, $1.column) }.prefix(ManifestLimits.mistakes)))
    }
}
