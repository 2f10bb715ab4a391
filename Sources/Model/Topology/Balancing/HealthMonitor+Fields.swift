// SPDX-License-Identifier: Apache-2.0
import Fields
import Wire

extension HealthMonitor: Record, CustomStringConvertible {
    package static let blank = HealthMonitor(.tcp)
    package static let spelling = Spelling("Monitor", manifest: .texts, short: "type")
    package static let fields: [Field] = [
        Field("type", \.kind, .choice, "Health check type").required(in: [.api]),
        Field("port", \.port, .optional(.number(1...65_535)), "Port to check").usually("the member's port"),
        Field("path", \.path, .checked("a path such as /healthz", isPath), "HTTP: request path, up to 1024 bytes")
            .written { $1 == .api ? $0.isHTTP : $0.path != blank.path },
        Field("host", \.host, .optional(.checked("a host name", isHostName)), "HTTP: Host header and TLS server name")
            .usually("the member's address"),
        Field("status", \.statuses, .list(status), "HTTP: status codes that count as healthy; 16 ranges at most")
            .written { $1 == .api ? $0.isHTTP : $0.statuses != blank.statuses },
        Field("delay", \.delay, seconds, "Time between checks").always(),
        Field("timeout", \.timeout, seconds, "Time to wait for a response, up to `delay`").always(),
        Field("rise", \.rise, .number(counts), "Consecutive successful checks that mark a member healthy").always(
            in: .api),
        Field("fall", \.fall, .number(counts), "Consecutive failed checks that mark a member unhealthy").always(
            in: .api),
    ]

    private static let status = Form.text(
        "200, or 200-299", .string(pattern: "^[1-5][0-9]{2}(-[1-5][0-9]{2})?$"), parse: range, write: text)
    /// Seconds, kept as milliseconds.
    private static let seconds = Form<UInt32>.scalar("0.1 to 3600 seconds", .number) { text, _ in
        guard let seconds = Double(text) ?? milliseconds(in: text).map({ Double($0) / 1000 }),
            let time = UInt32(exactly: (seconds * 1000).rounded())
        else { return nil }
        return times.contains(time) ? time : nil
    } write: { time, _ in
        time % 1000 == 0 ? .integer(Int(time) / 1000) : Value(.number(Double(time) / 1000))
    }

    package mutating func finish(_ given: Value, _ scope: Scope) throws(Mistake) {
        if !isHTTP, let key = given["status"] != nil ? "status" : host != nil ? "host" : path != "/" ? "path" : nil {
            throw Mistake("\(kind) health checks don't support \(key)", "leave it out, or use type: http", at: key)
        }
        if !hasPort, port != nil { throw Mistake("ping health checks don't support port", "leave it out", at: "port") }
        // The default of one time gives way to the other.
        if given["timeout"] == nil {
            timeout = min(timeout, delay)
        } else if given["delay"] == nil {
            delay = max(timeout, delay)
        }
        if timeout > delay {
            throw Mistake("timeout is longer than the delay", "shorten it, or check less often", at: "timeout")
        }
    }

    /// As in `http port 8080 delay 2 timeout 1`.
    package var description: String {
        String(value(.manifest).words(items: " ", members: " ").dropFirst("type ".count))
    }

    private static func range(_ text: String) -> ClosedRange<UInt16>? {
        let parts = text.split(separator: "-", omittingEmptySubsequences: false)
        guard (1...2).contains(parts.count), let first = UInt16(parts[0]), let last = UInt16(parts[parts.count - 1]),
            100 <= first, first <= last, last <= 599
        else { return nil }
        return first...last
    }

    private static func text(_ range: ClosedRange<UInt16>) -> String {
        range.count == 1 ? "\(range.lowerBound)" : "\(range.lowerBound)-\(range.upperBound)"
    }

    /// Whether the text is valid in an HTTP request line.
    static func isPath(_ text: String) -> Bool {
        text.utf8.first == UInt8(ascii: "/") && text.utf8.count <= longestPath
            && text.utf8.allSatisfy { $0 > 0x20 && $0 < 0x7f }
    }

    /// Whether the text is valid in a `Host` header.
    static func isHostName(_ text: String) -> Bool {
        (1...253).contains(text.utf8.count)
            && text.utf8.allSatisfy {
                isAlphanumeric($0) || [UInt8(ascii: "-"), UInt8(ascii: "."), UInt8(ascii: "_")].contains($0)
            }
    }

    private static func isAlphanumeric(_ byte: UInt8) -> Bool {
        (48...57).contains(byte) || (65...90).contains(byte) || (97...122).contains(byte)
    }
}
