// SPDX-License-Identifier: Apache-2.0

/// What the supervisor reports on its startup pipe, as one line. Any other text on the pipe is an error message.
enum SupervisorStartup: String {
    case ready
    case procMasked = "proc-masked"

    init?(line: String) {
        guard line.last == "\n" else { return nil }
        self.init(rawValue: String(line.dropLast()))
    }
}
