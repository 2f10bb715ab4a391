// SPDX-License-Identifier: Apache-2.0
import CYAML
import Fields
import Glibc

/// Builds a ``Value`` with positions from the events of libyaml.
///
/// libyaml's own tree isn't used: only the events allow bounds on nesting and on the expansion of aliases.
package final class YAMLReader {
    private typealias Failure = ManifestError.Item
    private let parser = UnsafeMutablePointer<yaml_parser_t>.allocate(capacity: 1)
    private let source: UnsafeBufferPointer<UInt8>
    /// Anchored values, with the number of values that each expands to.
    private var anchors: [String: (value: Value, size: Int)] = [:]
    /// Values so far, with aliases expanded. A long text counts as several.
    private var size = 0
    private let limit: Int
    /// The text of the last scalar, because a key `null` is a name.
    private var lastScalar = ""

    private init(_ source: UnsafeBufferPointer<UInt8>, limit: Int) {
        (self.source, self.limit) = (source, limit)
        yaml_parser_initialize(parser)
        yaml_parser_set_input_string(parser, source.baseAddress, source.count)
    }

    deinit {
        yaml_parser_delete(parser)
        parser.deallocate()
    }

    /// Reads all documents of a text as one.
    ///
    /// - Parameter isBounded: whether ``ManifestLimits`` hold.
    package static func parse(_ text: String, file: String, isBounded: Bool = true) throws(ManifestError) -> Value {
        if isBounded, text.utf8.count > ManifestLimits.bytes { throw .tooLarge(file) }
        if text.utf8.starts(with: ManifestWriter.incompleteMarker.utf8) {
            let failure = Failure("this export is incomplete", "export again without --stale, or with a newer selvage")
            throw ManifestError(file: file, items: [failure])
        }
        do {
            return try Array(text.utf8).withUnsafeBufferPointer { bytes throws(Failure) in
                try YAMLReader(bytes, limit: isBounded ? ManifestLimits.nodes : .max).documents()
            }
        } catch {
            if let joined = SurrogatePairs.joined(inJSONOf: text) {
                return try parse(joined, file: file, isBounded: isBounded)
            }
            throw ManifestError(file: file, items: [error]).explained(by: text)
        }
    }

    private func documents() throws(Failure) -> Value {
        var root = Value.null
        while let document = try next(depth: 0) {
            if !document.isNull { root = root.isNull ? document : try join(root, document, depth: 0) }
        }
        if root.isNull {
            throw Failure("the file is empty", "define at least one tenant; see cluster-examples/ for examples")
        }
        return root
    }

    /// Documents may add to each other's tenants and sections, but not to each other's objects.
    private func join(_ first: Value, _ second: Value, depth: Int) throws(Failure) -> Value {
        guard first.isObject, second.isObject else {
            throw Failure("this document doesn't fit an earlier one", "write a mapping in both", at: second.position)
        }
        var members = first.members
        // Many small documents would take quadratic time.
        try count(members.count / 16, at: second.position)
        for member in second.members {
            guard let index = members.firstIndex(where: { $0.key == member.key }) else {
                try count(members.count / 256, at: second.position)
                members.append(member)
                continue
            }
            if members[index] == member { continue }
            if depth == 2, members[index].value.isArray, member.value.isArray {
                try count(members[index].value.items.count / 16, at: second.position)
                members[index].value.content = .array(members[index].value.items + member.value.items)
                continue
            }
            guard depth < 3, member.value.isObject else { throw twice(member) }
            members[index].value = try join(members[index].value, member.value, depth: depth + 1)
        }
        return Value(.object(members), at: first.position)
    }

    /// The next value; `nil` at the end of a list, a mapping or the text.
    private func next(depth: Int) throws(Failure) -> Value? {
        var event = yaml_event_t()
        guard yaml_parser_parse(parser, &event) == 1 else { throw syntaxError }
        defer { yaml_event_delete(&event) }
        let (position, before) = (Value.Position(event.start_mark), size)
        guard depth < ManifestLimits.depth else {
            throw Failure("lists and mappings are nested too deeply", "check the brackets", at: position)
        }
        var value = Value(.null, at: position)
        switch event.type {
        case YAML_STREAM_START_EVENT, YAML_DOCUMENT_START_EVENT, YAML_DOCUMENT_END_EVENT: return try next(depth: depth)
        case YAML_ALIAS_EVENT:
            let name = String(cString: event.data.alias.anchor)
            guard let anchor = anchors[name] else {
                throw Failure("*\(name) has no anchor", "write &\(name) at an earlier value", at: position)
            }
            try count(anchor.size, at: position)
            guard depth + anchor.value.height <= ManifestLimits.depth else {
                throw Failure("aliases are nested too deeply", "write some of them out", at: position)
            }
            return Value(anchor.value.content, at: position)
        case YAML_SCALAR_EVENT: value.content = try scalar(event, at: position)
        case YAML_SEQUENCE_START_EVENT:
            var items: [Value] = []
            while let item = try next(depth: depth + 1) { items.append(item) }
            value.content = .array(items)
        case YAML_MAPPING_START_EVENT: value.members = try members(depth: depth + 1)
        default: return nil
        }
        try count(1, at: position)
        // These three events begin alike.
        if let tag = event.data.scalar.tag.map({ String(cString: $0) }), tag.hasPrefix("!"), tag != "!" {
            throw Failure(
                "the tag \(tag) isn't supported", "write the value itself; quote text that begins with !", at: position)
        }
        if let anchor = event.data.scalar.anchor { anchors[String(cString: anchor)] = (value, size - before) }
        return value
    }

    /// Only null, `true`, `false` and whole numbers get a type here: fields decide about all else, so `no` can be a name.
    private func scalar(_ event: yaml_event_t, at position: Value.Position) throws(Failure) -> Value.Content {
        let scalar = event.data.scalar
        let text = String(decoding: UnsafeBufferPointer(start: scalar.value, count: scalar.length), as: UTF8.self)
        size += scalar.length / 64
        lastScalar = text
        guard scalar.style == YAML_PLAIN_SCALAR_STYLE else { return .string(text) }
        if text.isEmpty || text == "~" || text == "null" { return .null }
        if let flag = Bool(text) { return .boolean(flag) }
        if isdigit(Int32(scalar.value[scalar.length - 1])) != 0, isalpha(Int32(scalar.value[0])) == 0,
            let number = Int(text), String(number) == text
        {
            return .integer(number)
        }
        return .string(text)
    }

    /// The members of a mapping. Those of merge keys (`<<`) yield to its own, and to earlier ones.
    private func members(depth: Int) throws(Failure) -> [Value.Member] {
        var (own, merged, keys): ([Value.Member], [Value.Member], Set<String>) = ([], [], [])
        while let key = try next(depth: depth) {
            let name = key.isNull ? lastScalar : key.text ?? "{...}"
            let member = Value.Member(name, try next(depth: depth) ?? .null, at: key.position)
            if name == "<<", !member.value.isNull, member.value.items.allSatisfy({ $0.isObject }) {
                merged += member.value.items.flatMap { $0.members }
            } else if keys.insert(name).inserted {
                own.append(member)
            } else {
                throw twice(member)
            }
        }
        return merged.isEmpty ? own : merged.filter { keys.insert($0.key).inserted } + own
    }

    private func count(_ values: Int, at position: Value.Position) throws(Failure) {
        size += values
        if size > limit {
            throw Failure("more than \(limit) values", "split the manifest into smaller ones", at: position)
        }
    }

    private func twice(_ member: Value.Member) -> Failure {
        Failure(
            "\(member.key) appears twice", "names must be unique: rename or merge them", at: member.position)
    }

    private var syntaxError: Failure {
        let problem = parser.pointee.problem.map { String(cString: $0) } ?? "out of memory"
        if parser.pointee.error == YAML_READER_ERROR {
            let line = source.prefix(parser.pointee.problem_offset).count { $0 == 10 } + 1
            return Failure(
                "the file is not text: \(problem)", "save it as plain text in UTF-8", at: .init(line: line, column: 1))
        }
        // libyaml has no error codes for these.
        if problem.contains("invalid Unicode character escape") {
            return Failure(
                "this escape is half of a surrogate pair, or no character",
                "write the character itself, or \\U and eight digits", at: .init(parser.pointee.problem_mark))
        }
        let isTooDeep = problem.lowercased().contains("maximum nesting")
        var failure = Failure(
            isTooDeep ? "lists and mappings are nested too deeply" : "not YAML: \(problem)",
            "check indentation, quotes and braces near this place", at: .init(parser.pointee.problem_mark))
        failure.isSyntaxError = !isTooDeep
        return failure
    }
}

extension Value.Position {
    fileprivate init(_ mark: yaml_mark_t) { self.init(line: mark.line + 1, column: mark.column + 1) }
}

extension Value {
    fileprivate var height: Int { 1 + ((isArray ? items : members.map { $0.value }).map { $0.height }.max() ?? 0) }
}
