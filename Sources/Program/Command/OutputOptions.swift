// SPDX-License-Identifier: Apache-2.0
import ArgumentParser
import Fields
import FoundationEssentials
import Wire

/// The options with which every command selects its output.
struct OutputOptions: ParsableArguments {
    enum Format: String, ExpressibleByArgument, CaseIterable {
        case table, wide, json, yaml
    }

    @Option(
        name: .shortAndLong, help: "Output format. The wide format shows all details and ignores the terminal width.")
    var output = Format
        .table
    @Flag(help: "Short for --output json.") var json = false

    var format: Format { json ? .json : output }
    var isTable: Bool { format == .table || format == .wide }
    /// The longest line of a table; `nil` is unlimited.
    var width: Int? { format == .wide ? nil : terminalWidth() }

    /// Prints the value in the selected format. `table` prints it for people.
    func show(_ value: @autoclosure () throws -> some Encodable, _ table: () throws -> Void) throws {
        if isTable { return try table() }
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.prettyPrinted, .sortedKeys, .withoutEscapingSlashes]
        let bytes = Array(try encoder.encode(try value()))
        guard format == .json else { return printVerbatim(try Value(json: bytes).yamlLines.joined(separator: "\n")) }
        printVerbatim(String(decoding: bytes, as: UTF8.self).escapingControlCharactersInJSON)
    }

    /// Prints a table without its empty columns, or the remark `none` if it has no rows.
    func table(_ header: [String], _ rows: [[String]], none: String = "none") {
        if rows.isEmpty { return note(none) }
        let shown = header.indices.filter { column in
            format == .wide || rows.contains { !["", "-"].contains($0[column]) }
        }
        for line in Columns.lines(([header] + rows).map { row in shown.map { row[$0] } }, width: width) { print(line) }
    }

    /// Prints pairs of a name and a number, without zeros.
    func counters(_ pairs: [[String]], prefix: String = "  ") {
        let shown = pairs.filter { format == .wide || $0[1] != "0" }
        for line in Columns.lines(shown.map { ($0[0], $0[1]) }, least: 24) { print(prefix + line) }
    }
}
