// SPDX-License-Identifier: Apache-2.0
import Wire

/// Decodes hexadecimal digits. `nil` if the text isn't valid.
package func bytes(hexadecimal text: some StringProtocol) -> [UInt8]? { String(text).hexadecimalBytes }

/// Formats seconds since the Unix epoch by RFC 3339, in UTC.
package func rfc3339(_ seconds: Int64) -> String {
    let time = CivilTime(seconds)
    return "\(time.year)-\(two(time.month))-\(two(time.day))T\(time.clock)Z"
}

/// The same with milliseconds.
package func rfc3339(milliseconds: UInt64) -> String {
    "\(rfc3339(Int64(milliseconds / 1000)).dropLast()).\(String(1000 + milliseconds % 1000).dropFirst())Z"
}

private func two(_ number: Int64) -> String { number < 10 ? "0\(number)" : "\(number)" }

/// A point in time in the Gregorian calendar, UTC.
private struct CivilTime {
    let year: Int64
    let month: Int64
    let day: Int64
    /// Time of day, such as `08:49:37`.
    let clock: String

    init(_ seconds: Int64) {
        let days = seconds >= 0 ? seconds / 86_400 : -((86_399 - seconds) / 86_400)
        let rest = seconds - days * 86_400
        clock = "\(two(rest / 3600)):\(two(rest / 60 % 60)):\(two(rest % 60))"
        // Counts in eras of 400 years. Years start in March, so that a leap day is the last day.
        let shifted = days + 719_468
        let era = (shifted >= 0 ? shifted : shifted - 146_096) / 146_097
        let dayOfEra = shifted - era * 146_097
        let yearOfEra = (dayOfEra - dayOfEra / 1460 + dayOfEra / 36_524 - dayOfEra / 146_096) / 365
        let dayOfYear = dayOfEra - (365 * yearOfEra + yearOfEra / 4 - yearOfEra / 100)
        let shiftedMonth = (5 * dayOfYear + 2) / 153
        day = dayOfYear - (153 * shiftedMonth + 2) / 5 + 1
        month = shiftedMonth < 10 ? shiftedMonth + 3 : shiftedMonth - 9
        year = yearOfEra + era * 400 + (month <= 2 ? 1 : 0)
    }
}

/// Percent-encodes all bytes except letters, digits and `-._~/:`.
package func percentEncoded(_ text: String) -> String {
    var out = ""
    for byte in text.utf8 {
        let isPlain =
            (48...57).contains(byte) || (65...90).contains(byte) || (97...122).contains(byte)
            || "-._~/:".utf8.contains(byte)
        out += isPlain ? String(UnicodeScalar(byte)) : "%" + hexadecimalByte(byte)
    }
    return out
}

private func hexadecimalByte(_ byte: UInt8) -> String {
    let digits = String(byte, radix: 16, uppercase: true)
    return byte < 16 ? "0" + digits : digits
}
