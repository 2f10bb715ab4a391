// SPDX-License-Identifier: Apache-2.0

/// A machine's HTTP request to the metadata service (RFC 9112).
package struct MetadataRequest: Sendable {
    package let method: String
    /// Path and query, in visible ASCII.
    package let target: String
    package let body: [UInt8]
    /// The response if the request must not be served.
    package private(set) var refusal: [UInt8]?

    /// `nil` until the bytes hold a whole request.
    package init?(_ bytes: [UInt8]) {
        var lines: [String] = []
        var rest = bytes[...]
        while lines.count < 2 || lines.last != "" {
            guard let end = rest.firstIndex(of: UInt8(ascii: "\n")) else { return nil }
            lines.append(String(decoding: rest[..<end].filter { $0 != UInt8(ascii: "\r") }, as: UTF8.self))
            rest = rest[(end + 1)...]
        }
        func field(_ name: String) -> Substring? {
            lines.first { $0.lowercased().hasPrefix(name + ":") }?.dropFirst(name.count + 1).filter { $0 != " " }[...]
        }
        let length = Int(field("content-length").flatMap { UInt32($0) } ?? 0)
        guard rest.count >= length else { return nil }
        let words = lines[0].split(separator: " ").map(String.init)
        let isValid = words.count == 3 && words[1].hasPrefix("/") && words[1].utf8.allSatisfy { $0 > 0x20 && $0 < 0x7f }
        method = isValid ? words[0] : ""
        target = isValid ? words[1] : "/"
        body = Array(rest.prefix(length))
        if !isValid || field("transfer-encoding") != nil {
            refusal = Self.head("400 Bad Request")
        } else if ["x-forwarded-for", "forwarded", "via"].contains(where: { field($0) != nil }) {
            // A proxy in the machine would hand the pages to its clients.
            refusal = Self.head("403 Forbidden")
        }
    }

    /// The head of a response.
    package static func head(_ status: String, type: String = "text/plain", length: Int = 0) -> [UInt8] {
        Array(
            "HTTP/1.1 \(status)\r\nContent-Type: \(type)\r\nContent-Length: \(length)\r\nConnection: close\r\n\r\n".utf8
        )
    }
}
