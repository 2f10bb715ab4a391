// SPDX-License-Identifier: Apache-2.0
import API
import Agent
import Answers
import Foundation
import Linux
import Topology
import Wire

/// Writes the log lines of rules, one JSON object per line. It has its own thread, because packet threads must not wait for the log.
struct RuleLogger: Sendable {
    /// Lines that may wait to be written. Further ones are dropped.
    private static let backlog = 1000
    let host: String
    let thread: SerialThread
    let say: @Sendable (String) -> Void

    private struct Line: Encodable {
        var time: String
        var host: String
        var tenant: String
        var chain: String
        var rule: String
        var port: String
        var packet: String
        var verdict: String
    }

    /// Queues a line. Called on packet threads.
    func write(_ log: RuleLog) {
        guard thread.backlog < RuleLogger.backlog else { return }
        let time = wallSeconds()
        thread.add { [self] in
            let line = Line(
                time: rfc3339(time), host: host, tenant: log.chain.tenant, chain: log.chain.name, rule: log.rule,
                port: log.port.description, packet: log.packet, verdict: log.verdict)
            let encoder = JSONEncoder()
            encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
            guard let data = try? encoder.encode(line) else { return }
            say(String(decoding: data, as: UTF8.self))
        }
    }
}
