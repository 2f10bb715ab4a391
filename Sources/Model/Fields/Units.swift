// SPDX-License-Identifier: Apache-2.0

/// Reads a decimal number with one of some units, such as `1.5G`; `nil` unless the result is a whole number.
package func quantity(_ text: String, units: [String: UInt64]) -> UInt64? {
    let number = text.prefix { $0.isNumber || $0 == "." || $0 == "+" }
    let parts = number.split(separator: ".", omittingEmptySubsequences: false)
    let decimals = parts.count == 2 ? parts[1].count : 0
    let unit = String(text[number.endIndex...].drop { $0 == " " })
    // Without a unit, 100.000 may mean a hundred thousand.
    guard parts.count <= (unit.isEmpty ? 1 : 2), decimals < 10, let digits = UInt64(parts.joined()),
        let factor = units[unit]
    else { return nil }
    let (scaled, isOver) = digits.multipliedReportingOverflow(by: factor)
    let divisor = (0..<decimals).reduce(UInt64(1)) { power, _ in power * 10 }
    return isOver || scaled % divisor != 0 ? nil : scaled / divisor
}

/// Reads a time with a unit, such as `500ms`, `90s`, `10m`, `1.5h` or `2d`.
package func milliseconds(in text: String) -> UInt64? {
    quantity(text, units: ["ms": 1, "s": 1000, "m": 60_000, "min": 60_000, "h": 3_600_000, "d": 86_400_000])
}

extension Form where T: FixedWidthInteger {
    /// A number of seconds, or a time with a unit.
    package static func seconds(_ range: ClosedRange<T>) -> Form { time(range, unit: 1000) }
    /// A number of milliseconds, or a time with a unit.
    package static func milliseconds(_ range: ClosedRange<T>) -> Form { time(range, unit: 1) }

    private static func time(_ range: ClosedRange<T>, unit: UInt64) -> Form {
        let plain = number(range)
        func parse(_ text: String, _: Scope) -> T? {
            let time = T(text) ?? Fields.milliseconds(in: text).flatMap { $0 % unit == 0 ? T(exactly: $0 / unit) : nil }
            return time.flatMap { range.contains($0) ? $0 : nil }
        }
        return scalar(plain.syntax, plain.schema, parse: parse, write: plain.write).matching(
            "[+0-9.]+ *(ms|s|m|min|h|d)?")
    }
}
