// SPDX-License-Identifier: Apache-2.0
import ArgumentParser
import Client
import Foundation
import Linux
import NIOCore

/// `selvage capture`.
struct CaptureCommand: ReportingCommand {
    static let configuration = CommandConfiguration(
        commandName: "capture", abstract: "Write the frames that pass a port as pcapng.",
        discussion: """
            Any port on any host will do, also those of routers and links. ROUTER/outside stands for a router's links to all hosts.

                selvage capture acme/web/vm1 | tcpdump -nlr -
                selvage capture acme/gw/web -w link.pcapng --seconds 60
            """)
    @Argument(help: "The port.", completion: .ports) var port: String
    @Option(name: .shortAndLong, help: "The file. Default: standard output.") var write = "-"
    @Option(name: .shortAndLong, help: "End after so many frames.") var count: Int?
    @Option(help: "End after this time.") var seconds: Int?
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
        note("capturing at \(response.headers["selvage-port"] ?? port); frames beyond 20 Mbit/s are left out")
        noteSilent([response.headers["selvage-silent"] ?? ""].filter { !$0.isEmpty })
        try await response.forEachChunk { chunk in
            if writeOut(Array(buffer: chunk), to: file) { return }
            if errno == EPIPE { throw ExitCode.success }
            throw SystemError(errno, "write the capture")
        }
    }
}
