// SPDX-License-Identifier: Apache-2.0

/// SQL of the journal's view. It parses rows by their hexadecimal text, because SQLite can't convert a byte of a blob to a
/// number.
enum JournalView {
    private static func digit(_ text: String, _ at: Int) -> String {
        "(instr('0123456789ABCDEF', substr(\(text), \(at), 1)) - 1)"
    }
    /// Expression for a big-endian number of `count` bytes. Offsets start at 1.
    static func number(_ at: Int, _ count: Int = 1) -> String {
        let hex = "hex(substr(row, \(at), \(count)))"
        return (1...count * 2).map { "(\(digit(hex, $0)) << \(4 * (count * 2 - $0)))" }.joined(separator: " + ")
    }
    private static func v4(_ at: Int) -> String {
        "printf('%d.%d.%d.%d', \((0..<4).map { number(at + $0) }.joined(separator: ", ")))"
    }
    private static func v6(_ at: Int) -> String {
        let parts = (0..<8).map { "hex(substr(row, \(at + 2 * $0), 2))" }
        return "lower(" + parts.joined(separator: " || ':' || ") + ")"
    }

    private static let kind = "(\(number(1)) & 15)"
    private static let isV6 = "(\(number(1)) & 128)"

    /// Columns: kind, protocol, source, source port, destination, destination port, zone, time of writing.
    static let select: String = {
        // These rows start with form, protocol, zone or owner, source, destination and ports.
        let flow = "\(kind) IN (1, 2, 10)"
        let names = RowKind.allCases.map { "WHEN \($0.rawValue) THEN '\($0)'" }.joined(separator: " ")
        return """
            SELECT CASE \(kind) \(names) END AS kind, \
            CASE WHEN \(flow) THEN \(number(2)) END AS protocol, \
            CASE WHEN \(flow) THEN CASE WHEN \(isV6) THEN \(v6(11)) ELSE \(v4(11)) END \
            WHEN \(kind) = 3 THEN lower(hex(substr(row, 2, 6))) \
            WHEN \(kind) = 9 THEN CASE WHEN \(isV6) THEN \(v6(3)) ELSE \(v4(3)) END || '/' || (\(number(2))) \
            WHEN \(kind) = 13 AND \(number(2)) = 0 THEN CASE WHEN \(isV6) THEN \(v6(3)) ELSE \(v4(3)) END \
            WHEN \(kind) IN (4, 5, 6, 8, 11, 12) THEN CASE WHEN \(isV6) THEN \(v6(2)) ELSE \(v4(2)) END END AS source, \
            CASE WHEN \(flow) THEN CASE WHEN \(isV6) THEN \(number(43, 2)) ELSE \(number(19, 2)) END END AS sourcePort, \
            CASE WHEN \(flow) THEN CASE WHEN \(isV6) THEN \(v6(27)) ELSE \(v4(15)) END END AS destination, \
            CASE WHEN \(flow) THEN CASE WHEN \(isV6) THEN \(number(45, 2)) ELSE \(number(21, 2)) END END \
            AS destinationPort, \
            CASE WHEN \(flow) THEN lower(hex(substr(row, 3, 8))) END AS zone, \
            datetime((at + (SELECT offset FROM clock)) / 1000, 'unixepoch') AS written
            """
    }()
}
