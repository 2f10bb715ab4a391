// SPDX-License-Identifier: Apache-2.0

/// Splits a stream of server-sent events at its blank lines. A chunk may end inside an event, even inside a character.
package struct ServerSentEventSplitter {
    private let maxEventBytes: Int
    private var pending: [UInt8] = []

    package init(maxEventBytes: Int) { self.maxEventBytes = maxEventBytes }

    /// Returns the events that the chunk completes.
    package mutating func append(_ chunk: [UInt8]) throws(ResponseTooLarge) -> [String] {
        let newline = UInt8(ascii: "\n")
        var events: [String] = []
        for byte in chunk {
            if byte == newline, pending.last == newline {
                events.append(String(decoding: pending.dropLast(), as: UTF8.self))
                pending = []
            } else {
                guard pending.count < maxEventBytes else { throw ResponseTooLarge(maxBytes: maxEventBytes) }
                pending.append(byte)
            }
        }
        return events
    }
}
