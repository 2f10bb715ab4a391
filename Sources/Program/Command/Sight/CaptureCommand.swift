// SPDX-License-Identifier: Apache-2.0
import ArgumentParser
import Client
import Glibc
import Linux
import NIOCore

/// `selvage capture`.
struct CaptureCommand: ReportingCommand {
    static let configuration = CommandConfiguration(
        commandName: "capture", abstract: "Capture a port's traffic in pcapng format.",
        discussion: """
            You can capture on any port on any host, including router ports and links. Use ROUTER/outside to capture a \
            router's host egress links on all hosts.

                selvage capture acme/web/vm1 | tcpdump -nlr -
                selvage capture acme/gw/web -w link.pcapng --seconds 60
            """)
    @Argument(help: "The port to capture on.", completion: .ports) var port: String
    @Option(name: .shortAndLong, help: "The file to write, or - for standard output.") var write = "-"
    @Option(name: .shortAndLong, help: "Stop after this many frames.") var count: Int?
    @Option(help: "Stop after this many seconds.") var seconds: Int?
    @OptionGroup var client: ClientOptions

    func perform() async throws {
        if write == "-", isatty(STDOUT_FILENO) == 1 {
            throw Complaint("a capture isn't text: add -w FILE, or | tcpdump -nlr -", ExitStatus.usage)
        }
        // Not one node after the other: a second stream would overwrite the first.
        let node = try await client.ask { node in
            _ = try await node.call("GET", "/healthz")
            return node
        }
        let response = try await node.stream(
            "GET", "/v1/capture", query: given(["port": port, "count": count, "seconds": seconds]))
        guard response.status == 200 else { throw APIClient.refusal(try await response.collect()) }
        let file = write == "-" ? STDOUT_FILENO : open(write, O_WRONLY | O_CREAT | O_TRUNC, 0o600)
        if file < 0 { throw SystemError(errno, "write \(write)") }
        note("capturing at \(response.headers["selvage-port"] ?? port); frames beyond 20 Mbit/s are skipped")
        noteSilent([response.headers["selvage-silent"] ?? ""].filter { !$0.isEmpty })
        try await response.forEachChunk { chunk in
            if writeOut(Array(buffer: chunk), to: file) { return }
            if errno == EPIPE { throw ExitCode.success }
            throw SystemError(errno, "write the capture")
        }
    }
}
