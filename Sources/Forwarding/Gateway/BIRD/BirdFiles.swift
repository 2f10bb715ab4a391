// SPDX-License-Identifier: Apache-2.0
import Glibc
import Linux

/// Files of one BIRD daemon.
struct BirdFiles {
    private let files: String

    /// - Parameter files: path prefix of the files.
    init(_ files: String) { self.files = files }

    /// Control socket.
    var socket: String { files + ".ctl" }
    var configuration: String { files + ".conf" }
    /// Output of the configuration check.
    var checkOutput: String { files + ".check" }

    /// Checks a configuration and installs it.
    ///
    /// - Parameters:
    ///   - snippet: the operator's own part. If it is invalid, the configuration is installed without it.
    ///   - text: makes the configuration, given the path of the snippet's file.
    /// - Returns: a message if the snippet is left out.
    func write(_ snippet: String?, _ text: (String?) -> String) throws -> String? {
        let candidate = files + ".new"
        let file = snippet.map { _ in files + ".snippet" }
        if let snippet, let file { try Files.write(snippet, to: file) }
        var trouble: String?
        try Files.write(text(file), to: candidate)
        if let reason = BirdProcess.check(candidate, output: checkOutput) {
            let words = reason.replacing(files + ".snippet", with: "snippet").replacing(
                candidate, with: "configuration")
            guard file != nil else { throw GatewayError("the daemon can't be configured: \(words)") }
            trouble = "the snippet is ignored: \(words)"
            try Files.write(text(nil), to: candidate)
            if BirdProcess.check(candidate, output: checkOutput) != nil {
                throw GatewayError("the daemon can't be configured: \(words)")
            }
        }
        guard rename(candidate, configuration) == 0 else { throw SystemError(errno, "write \(configuration)") }
        return trouble
    }

    func remove() { for file in [".conf", ".new", ".snippet", ".ctl", ".check"] { unlink(files + file) } }
}
