// SPDX-License-Identifier: Apache-2.0
import ArgumentParser
import Client
import FoundationEssentials
import Glibc
import HTTP
import Linux
import NIOPosix

/// `selvage console`.
struct ConsoleCommand: ReportingCommand {
    static let configuration = CommandConfiguration(
        commandName: "console", abstract: "Open the web console to view problems, topology, traffic and changes.",
        discussion: """
            The console acts with your permissions, and is available until this command exits.

                selvage console
                selvage console --port 8080 --no-open
            """)

    @Option(help: "The port to listen on. Default: any free port.") var port: UInt16?
    @Option(
        name: .customLong("listen"),
        help: "The address to listen on, such as 0.0.0.0 in a container. The connection isn't encrypted.")
    var listenAddress = "127.0.0.1"
    @Flag(help: "Print the URL without opening a browser.") var noOpen = false
    @OptionGroup var client: ClientOptions

    private static let connectionLimit = 512

    func perform() async throws {
        // Fail now if the node or the credentials don't work.
        try await client.call("GET", "/v1/session")
        let relay = ConsoleRelay(try client.clients())
        let server = try await listen(relay)
        let port = server.port ?? 0
        let host = ["0.0.0.0", "::"].contains(listenAddress) ? "127.0.0.1" : listenAddress
        let address = "http://\(host.contains(":") ? "[\(host)]" : host):\(port)/#secret=\(relay.secret)"
        try Signals.startCatching()
        _ = writeOut(Array((address + "\n").utf8))
        note("Anyone with this URL has your permissions. Press Ctrl-C to stop the console.")
        if ProcessInfo.processInfo.environment["SSH_CONNECTION"] != nil {
            note("To open it on your own computer: ssh -N -L \(port):127.0.0.1:\(port) THIS-HOST")
        }
        let redirect = noOpen ? nil : openBrowser(at: address)
        defer { if let redirect { unlink(redirect) } }
        try await SerialThread("sel-signals").run {
            while ![SIGINT, SIGTERM, SIGHUP].contains(Signals.next()) {}
        }
        await server.stop()
    }

    private func listen(_ relay: ConsoleRelay) async throws -> HTTPServer {
        let place = HTTPServer.Place.address(host: listenAddress, port: Int(port ?? 0))
        do {
            return try await HTTPServer(
                at: place, relay, connectionLimit: Self.connectionLimit, MultiThreadedEventLoopGroup.singleton)
        } catch { throw Complaint("cannot listen on \(place): \(error)", remedy: "choose another --port or --listen") }
    }

    /// All users can read a program's arguments, so the browser gets a private file that leads to the address. Returns that file.
    private func openBrowser(at address: String) -> String? {
        let variables = ProcessInfo.processInfo.environment
        guard ["BROWSER", "DISPLAY", "WAYLAND_DISPLAY"].contains(where: { variables[$0]?.isEmpty == false }) else {
            return nil
        }
        let path = FileManager.default.temporaryDirectory.path + "/selvage-console-\(UUID().uuidString).html"
        let file = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
        guard file >= 0 else { return nil }
        defer { close(file) }
        let page = "<!doctype html><title>Selvage</title><meta http-equiv=refresh content='0; url=\(address)'>"
        let script =
            #"${BROWSER:-xdg-open} "$0" >/dev/null 2>&1 || echo "No browser started: open the address yourself." >&2"#
        let browser = Spawn(
            program: "/bin/sh", arguments: ["sh", "-c", script, path], error: STDERR_FILENO, ownSession: true)
        if !writeOut(Array(page.utf8), to: file) || (try? browser.start()) == nil {
            note("Open the address in a browser.")
        }
        return path
    }
}
