// SPDX-License-Identifier: Apache-2.0
import Answers
import Founding
import Glibc
import Linux
import Log

/// The node's side of systemd's protocols: readiness (sd_notify(3)), and levels of log lines (sd-daemon(3)).
struct ServiceManager {
    private let socketPath = getenv("NOTIFY_SOCKET").map { String(cString: $0) }
    private let logsToJournal: Bool

    /// Exit status for a host without a node. The unit doesn't restart after it.
    static let notConfigured: Int32 = 6

    init() {
        // Routing daemons must not report in the node's name.
        unsetenv("NOTIFY_SOCKET")
        var output = stat()
        logsToJournal =
            fstat(STDOUT_FILENO, &output) == 0
            && getenv("JOURNAL_STREAM").map { String(cString: $0) } == "\(output.st_dev):\(output.st_ino)"
    }

    var isPresent: Bool { socketPath != nil }

    func notify(_ message: String) {
        var address = sockaddr_un()
        guard var path = socketPath.map({ Array($0.utf8) }), path.count < MemoryLayout.size(ofValue: address.sun_path)
        else { return }
        if path.first == UInt8(ascii: "@") { path[0] = 0 }
        address.sun_family = sa_family_t(AF_UNIX)
        withUnsafeMutableBytes(of: &address.sun_path) { $0.copyBytes(from: path) }
        let sender = socket(AF_UNIX, Int32(SOCK_DGRAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
        defer { close(sender) }
        let length = socklen_t(MemoryLayout<sa_family_t>.size + path.count)
        _ = withUnsafeBytes(of: &address) {
            sendto(sender, message, message.utf8.count, 0, $0.bindMemory(to: sockaddr.self).baseAddress, length)
        }
    }

    /// Sends the log to standard output, unbuffered.
    func startLogging(format: LogFormat) {
        Log.output.configure(format: format, isJournal: logsToJournal) {
            rfc3339(milliseconds: wallMilliseconds())
        } write: { line in
            _ = write(STDOUT_FILENO, line + "\n", line.utf8.count + 1)
        }
    }

    /// Formats the log line of a crash in advance, with the placeholders of ``CrashRecord``.
    func startReportingCrashes(format: LogFormat, countedIn file: String) {
        let output = LogOutput()
        output.configure(format: format, isJournal: logsToJournal) {
            "%T"
        } write: { line in
            CrashRecord.startRecording(in: file, format: line)
        }
        output.logger("node").error(
            "the node crashed",
            // The space makes the text format put quotes around the addresses.
            metadata: [
                "signal": "%S", "thread": "%N", "build": "%B", "stack": "%A% ", "version": "\(Founding.version)",
            ])
    }
}
