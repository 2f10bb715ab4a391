// SPDX-License-Identifier: Apache-2.0
import Agent
import Linux

/// Puts captures in force, and ends those whose client is gone.
struct CaptureService: NodeService {
    let context: NodeContext

    func run() async {
        for await _ in context.agent.captures.beginnings.stream {
            var running: Set<UInt32> = []
            repeat {
                let current = context.agent.captures.expire(now: monotonicNanoseconds())
                if exchange(&running, with: current) != current { context.events.post(.capturesChanged) }
                guard await Beat.next(.milliseconds(100)) else { return }
            } while !running.isEmpty
        }
    }
}
