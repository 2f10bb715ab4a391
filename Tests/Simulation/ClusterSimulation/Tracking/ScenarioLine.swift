// SPDX-License-Identifier: Apache-2.0
import Wire

/// A line that can't be read, or that no real client or operator could cause at this point.
package struct ScenarioError: Error, CustomStringConvertible {
    package let description: String

    init(_ description: String) { self.description = description }
}

/// One event of a scenario: a verb, then words, then options. `Tests/Simulation/Scenarios/README.md` lists them.
struct ScenarioLine {
    let verb: String
    private var words: ArraySlice<String>
    private var options: [String: String] = [:]

    init(_ text: String) {
        let all = text.split(separator: " ").map(String.init)
        verb = all.first ?? ""
        words = all.dropFirst().filter { !$0.contains("=") }[...]
        for case let parts in all.map({ $0.split(separator: "=") }) where parts.count == 2 {
            options[String(parts[0])] = String(parts[1])
        }
    }

    mutating func word() throws(ScenarioError) -> String {
        guard let word = words.popFirst() else { throw ScenarioError("\(verb) needs more words") }
        return word
    }

    mutating func value<Value>(_ what: String, _ read: (String) -> Value?) throws(ScenarioError) -> Value {
        try Self.read(word(), what, read)
    }

    mutating func number() throws(ScenarioError) -> UInt64 { try value("a number") { UInt64($0) } }

    mutating func flags() throws(ScenarioError) -> UInt8 {
        try value("a kind of segment") { word in Segment.names.first { $0.key == word }?.value }
    }

    /// Takes an optional word.
    mutating func has(_ word: String) -> Bool { words.firstIndex(of: word).map { words.remove(at: $0) } != nil }

    mutating func option<Value>(_ name: String, _ read: (String) -> Value?) throws(ScenarioError) -> Value? {
        guard let text = options.removeValue(forKey: name) else { return nil }
        return try Self.read(text, "a value of \(name)", read)
    }

    /// Reads what ``ConnectionTuple/description`` writes.
    mutating func tuple() throws(ScenarioError) -> ConnectionTuple {
        func endpoint(_ text: String) -> (address: IPAddress, port: UInt16)? {
            guard let colon = text.lastIndex(of: ":"), let port = UInt16(text[colon...].dropFirst()),
                let address = IPAddress(text[..<colon].filter { $0 != "[" && $0 != "]" })
            else { return nil }
            return (address, port)
        }
        let ipProtocol = try value("tcp or udp") { ["tcp": IPProtocol.tcp, "udp": IPProtocol.udp][$0] }
        let source = try value("an address and port", endpoint)
        _ = try value(">") { $0 == ">" ? $0 : nil }
        let destination = try value("an address and port", endpoint)
        return ConnectionTuple(
            source: source.address, destination: destination.address, sourcePort: source.port,
            destinationPort: destination.port, ipProtocol: ipProtocol)
    }

    func requireEnd() throws(ScenarioError) {
        if let extra = words.first ?? options.keys.first { throw ScenarioError("\(verb) doesn't take \(extra)") }
    }

    private static func read<Value>(_ text: String, _ what: String, _ read: (String) -> Value?) throws(ScenarioError)
        -> Value
    {
        guard let value = read(text) else { throw ScenarioError("\(text) isn't \(what)") }
        return value
    }
}
