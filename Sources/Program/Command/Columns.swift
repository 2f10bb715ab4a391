// SPDX-License-Identifier: Apache-2.0
import Wire

/// Aligns text in columns, which stay apart however long the words are.
enum Columns {
    /// Pads each column to its longest cell, with two spaces in between and no trailing spaces.
    static func lines(_ rows: [[String]]) -> [String] {
        // Escape before measuring, because escapes are wider.
        let rows = rows.map { $0.map(\.escapingControlCharacters) }
        var widths: [Int] = []
        for row in rows {
            widths += Array(repeating: 0, count: max(0, row.count - widths.count))
            for (index, cell) in row.enumerated() { widths[index] = max(widths[index], cell.count) }
        }
        return rows.map { row in
            let line = row.enumerated().map { pad($0.element, widths[$0.offset]) }.joined(separator: "  ")
            return line.lastIndex { $0 != " " }.map { String(line[...$0]) } ?? ""
        }
    }

    /// Width of a column, including the space that follows.
    ///
    /// - Parameter least: minimum width, so that short words look the same from one run to the next.
    static func width(_ words: some Sequence<String>, least: Int) -> Int {
        max(least, (words.map(\.count).max() ?? 0) + 1)
    }

    /// One line for each pair.
    ///
    /// - Parameter least: minimum column of the values.
    static func lines(_ pairs: [(name: String, value: String)], least: Int) -> [String] {
        let width = width(pairs.map(\.name), least: least)
        return pairs.map { pad($0.name, width) + $0.value }
    }
}

/// Appends spaces up to a width.
func pad(_ text: String, _ width: Int) -> String { text + String(repeating: " ", count: max(0, width - text.count)) }
