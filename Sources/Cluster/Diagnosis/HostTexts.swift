// SPDX-License-Identifier: Apache-2.0

/// Parsers of texts that the kernel and other hosts give to `selvage doctor`.
package enum HostTexts {
    /// The inodes of the sockets at a port, from a table such as `/proc/net/tcp` (proc(5)).
    ///
    /// - Parameter isTCP: whether only listening sockets count.
    package static func inodes(atPort port: Int, isTCP: Bool, in table: String) -> [String] {
        table.utf8.split(separator: UInt8(ascii: "\n")).compactMap { line in
            let columns = line.split(separator: UInt8(ascii: " ")).map { String(decoding: $0, as: UTF8.self) }
            guard columns.count >= 10, let local = columns[1].split(separator: ":").last,
                Int(local, radix: 16) == port, !isTCP || columns[3] == "0A"
            else { return nil }
            return columns[9]
        }
    }

    /// Seconds since the Unix epoch of a date such as `Sun, 06 Nov 1994 08:49:37 GMT` (RFC 9110 section 5.6.7).
    package static func seconds(ofHTTPDate text: String) -> Int64? {
        let months: [Substring] = ["Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec", "Jan", "Feb"]
        let words = text.split { $0 == " " || $0 == ":" }
        guard words.count == 8, let month = months.firstIndex(of: words[2]) else { return nil }
        let numbers = [1, 3, 4, 5, 6].compactMap { UInt16(words[$0]).map(Int64.init) }
        guard numbers.count == 5 else { return nil }
        // Years begin in March here, so that the leap day comes last.
        let year = numbers[1] - (month >= 10 ? 1 : 0)
        let dayOfYear = (153 * Int64(month) + 2) / 5 + numbers[0] - 1
        let days = 365 * year + year / 4 - year / 100 + year / 400 + dayOfYear - 719_468
        return days * 86_400 + numbers[2] * 3600 + numbers[3] * 60 + numbers[4]
    }

    /// Whether a version of Selvage, such as `0.3.0`, is from before `selvage doctor`.
    package static func lacksDoctor(version: String) -> Bool {
        let numbers = version.split(separator: ".").compactMap { Int($0) }
        return numbers.count >= 2 && numbers.lexicographicallyPrecedes([0, 4])
    }
}
