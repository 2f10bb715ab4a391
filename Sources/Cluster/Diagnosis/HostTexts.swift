// SPDX-License-Identifier: Apache-2.0
import CLinux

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
        var seconds: Int64 = 0
        return cl_parse_time(text, "%a, %d %b %Y %H:%M:%S GMT", &seconds) ? seconds : nil
    }
}
