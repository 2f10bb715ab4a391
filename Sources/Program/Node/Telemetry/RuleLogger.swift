// SPDX-License-Identifier: Apache-2.0
import API
import Agent
import Answers
import Linux
import Log
import Topology
import Wire

/// Writes the log lines of rules, one JSON object per line. It has its own thread, because packet threads must not wait for the log.
struct RuleLogger: Sendable {
    let host: String
    /// Lines that find its queue full are dropped.
    let thread: SerialThread

    /// Queues a line. Called on packet threads.
    func write(_ log: RuleLog) {
        let time = wallSeconds()
        try? thread.offer { [self] in
            Log.output.writeRecord(
                component: "rules", message: "rule matched",
                fields: [
                    "time": rfc3339(time), "host": host, "tenant": log.chain.tenant, "chain": log.chain.name,
                    "rule": log.rule,
                    "port": log.port.description, "packet": log.packet, "verdict": log.verdict,
                ])
        }
    }
}
