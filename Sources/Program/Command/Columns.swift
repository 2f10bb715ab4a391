// SPDX-License-Identifier: Apache-2.0
import Wire

/// Aligns text in columns, which stay apart however long the words are.
enum Columns {
    /// Pads each column to its longest cell, with two spaces in between and no trailing spaces.
    ///
    /// - Parameter width: the longest line. Cells that don't fit continue below, so no text is lost.
    static func lines(_ rows: [[String]], width: Int? = nil) -> [String] {
        // Escape before measuring, because escapes are wider.
        let rows = rows.map { $0.map(\.escapingControlCharacters) }
        let widths = widths(of: rows, within: width)
        let blocks = rows.map { row in
            let cells = zip(row, widths).map { width == nil ? [$0] : $0.wrapped(to: $1) }
            return (0..<(cells.map(\.count).max() ?? 1)).map { number in
                let line = zip(cells, widths).map { pad($0.dropFirst(number).first ?? "", $1) }.joined(separator: gap)
                return line.lastIndex { $0 != " " }.map { String(line[...$0]) } ?? ""
            }
        }
        // Blank lines show where a row ends, unless the first column does.
        let isAmbiguous = rows.contains { $0.first?.count ?? 0 > widths.first ?? 0 }
        return Array(blocks.joined(separator: isAmbiguous ? [""] : []))
    }

    private static let gap = "  "

    /// Narrows the widest columns first. Words stay whole while possible, because users copy names and addresses.
    private static func widths(of rows: [[String]], within total: Int?) -> [Int] {
        let columns = (0..<(rows.map(\.count).max() ?? 0)).map { index in rows.compactMap { $0.dropFirst(index).first }
        }
        var widths = columns.map { min($0.map(\.count).max() ?? 0, total ?? .max) }
        guard let total else { return widths }
        let longestWords = columns.map { $0.flatMap { $0.split(separator: " ") }.map(\.count).max() ?? 0 }
        for minimum in [longestWords, widths.map { _ in 1 }] {
            while widths.reduce(0, +) + gap.count * (widths.count - 1) > total,
                let widest = widths.indices.filter({ widths[$0] > minimum[$0] }).max(by: { widths[$0] < widths[$1] })
            {
                widths[widest] -= 1
            }
        }
        return widths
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
