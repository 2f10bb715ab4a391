// SPDX-License-Identifier: Apache-2.0

/// The elements of an XML file that libvirt wrote. Entities stay as they are: the values that identify a guest have none.
///
/// Users may put any XML into a domain's `metadata`, so this has to get nesting, comments and CDATA right. A library would add
/// libxml2 and ICU to the binary.
struct XMLTree {
    private static let maxDepth = 300
    private static let skipped = [("<!--", "-->"), ("<![CDATA[", "]]>"), ("<?", "?>")].map {
        (Array($0.utf8), Array($1.utf8))
    }

    private(set) var name = ""
    private(set) var attributes: [String: String] = [:]
    private(set) var text = ""
    private(set) var children: [XMLTree] = []

    subscript(_ name: String) -> XMLTree? { children.first { $0.name == name } }

    private init() {}

    /// `nil` unless the root element is complete.
    init?(_ xml: String) {
        var rest = Array(xml.utf8)[...]
        func take(until ends: String) -> String {
            let run = rest.prefix { !ends.utf8.contains($0) }
            rest = rest[run.endIndex...]
            return String(decoding: run, as: UTF8.self)
        }
        var open = [XMLTree()]
        while open[0].children.isEmpty {
            open[open.count - 1].text += take(until: "<")
            if let (start, end) = Self.skipped.first(where: { rest.starts(with: $0.0) }) {
                guard let index = rest.indices.dropFirst(start.count).first(where: { rest[$0...].starts(with: end) })
                else { return nil }
                rest = rest[(index + end.count)...]
                continue
            }
            guard rest.popFirst() != nil, open.count < Self.maxDepth else { return nil }
            if rest.first != UInt8(ascii: "/") {
                var element = XMLTree()
                element.name = take(until: " \t\r\n/>")
                while case let key = take(until: "'\"/>"), let quote = rest.first, "'\"".utf8.contains(quote) {
                    rest.removeFirst()
                    element.attributes[key.filter { !$0.isWhitespace && $0 != "=" }] = take(
                        until: String(UnicodeScalar(quote)))
                    rest = rest.dropFirst()
                }
                open.append(element)
            }
            let end = take(until: ">")
            guard rest.popFirst() != nil else { return nil }
            if end.isEmpty { continue }
            guard open.count > 1, let element = open.popLast(), end == "/" || end == "/" + element.name else {
                return nil
            }
            open[open.count - 1].children.append(element)
        }
        self = open[0].children[0]
    }
}
