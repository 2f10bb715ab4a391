// SPDX-License-Identifier: Apache-2.0
import Answers
import ArgumentParser
import Client
import Fields
import FoundationEssentials

/// Shared code of the commands that hypervisor hooks call when a machine starts, stops or moves.
private enum Binding {
    /// Reads, edits and writes a port without overwriting concurrent changes. A newly learned MAC isn't a conflict.
    static func change(
        _ name: String, _ client: ClientOptions, _ query: [(String, String)],
        _ body: (inout Value) throws -> Void
    ) async throws -> ChangeAnswer {
        let path = "/v1/ports/\(percentEncoded(name))"
        var refused: (port: Value, error: APIRefusal)?
        while true {
            var port: Value = try await client.value("GET", path)
            if let peer = port["peer"]?.text {
                throw ValidationError("\(name) is linked to \(peer): a linked port can't be bound to an interface")
            }
            let revision = port["revision"]?.text ?? "0"
            port.members.removeAll { ["created", "revision", "macSource"].contains($0.key) }
            var configured = port
            configured["mac"] = nil
            if let refused, refused.port != configured { throw refused.error }
            try body(&port)
            let sent = Array(try JSONEncoder().encode(port))
            do {
                let response = try await client.ask {
                    try await $0.call("PUT", path, query: query, headers: [("If-Match", "\(revision)")], body: sent)
                }
                return try ChangeAnswer(response)
            } catch let error as APIRefusal where error.status == 412 { refused = (configured, error) }
        }
    }

    /// Prints the reason if a port isn't active on its host.
    static func noteProblem(of port: String, on host: String, _ client: ClientOptions) async {
        let status = try? await client.ask { try await $0.ask(Reports.status, host: host) }
        guard let problem = status?.ports.first(where: { $0.port == port })?.problem else { return }
        note("\(host): \(problem): \(port) can't receive traffic there yet")
    }
}

/// `selvage bind`.
struct BindCommand: ReportingCommand {
    static let configuration = CommandConfiguration(
        commandName: "bind", abstract: "Bind a port to a network interface on a host.",
        discussion: """
            Call this from a hypervisor hook when a VM starts, and pass the VM's tap device. The interface doesn't \
            have to exist yet. If the port is already bound elsewhere, the binding moves. For live migration, see \
            selvage migrate.

                selvage bind acme/web/vm1 h1 tap0

            \(ExitStatus.help)
            """)
    @OptionGroup var output: OutputOptions
    @OptionGroup var waiting: WaitOptions
    @Argument(help: "The port, as tenant/device/port or a unique suffix.", completion: .ports) var port: String
    @Argument(help: "The host to bind the port on.", completion: .hosts) var host: String
    @Argument(help: "The name of the interface on that host.") var interface: String
    @Flag(
        help: """
            If the port is bound on another host, move it only when the workload sends its first frame on the new host.
            """)
    var onFirstFrame = false
    @OptionGroup var client: ClientOptions

    func perform() async throws {
        let port = try await Objects.resolve(port, of: Objects.kind("port"), client)
        var waits = false
        let answer = try await Binding.change(port, client, waiting.query) { resource in
            let place: Value = ["host": .string(host), "interface": .string(interface)]
            waits = onFirstFrame && resource["host"]?.text ?? host != host
            if resource["host"]?.text != host { resource["published"] = nil }
            resource = resource.merging(waits ? ["next": place] : place).merging(["keep": .null])
            if !waits { resource["next"] = nil }
        }
        try output.show(answer) {
            print(
                """
                \(port) \(waits ? "is waiting for its workload at" : "is bound to") \(interface) on \(host), revision \
                \(answer.revision)
                """
            )
        }
        try waiting.report(answer.wait)
        if answer.wait != nil { await Binding.noteProblem(of: port, on: host, client) }
    }
}

/// `selvage unbind`.
struct UnbindCommand: ReportingCommand {
    static let configuration = CommandConfiguration(
        commandName: "unbind", abstract: "Unbind a port from its interface.",
        discussion: """
            Call this from a hypervisor hook after a VM has stopped.

                selvage unbind acme/web/vm1 --from h1

            \(ExitStatus.help)
            """)
    @OptionGroup var output: OutputOptions
    @OptionGroup var waiting: WaitOptions
    @Argument(help: "The port, as tenant/device/port or a unique suffix.", completion: .ports) var port: String
    @Option(
        help: "Unbind the port only from this host, so that a VM that has migrated stays connected.", completion: .hosts
    )
    var from: String?
    @OptionGroup var client: ClientOptions

    func perform() async throws {
        let port = try await Objects.resolve(port, of: Objects.kind("port"), client)
        var isElsewhere = false
        var owner: String?
        let answer = try await Binding.change(port, client, waiting.query) { resource in
            isElsewhere = from.map { $0 != resource["host"]?.text } ?? false
            // A machine that has left the host goes on where it is awaited.
            let next = from == nil ? nil : resource["next"]
            if !isElsewhere { (resource["host"], resource["interface"]) = (next?["host"], next?["interface"]) }
            if !isElsewhere || next?["host"]?.text == from { resource["next"] = nil }
            isElsewhere = resource["host"] != nil || isElsewhere
            owner = isElsewhere || resource["uuid"] != nil ? nil : resource["owner"]?.text
        }
        try output.show(answer) {
            print(
                isElsewhere
                    ? "\(port) is not bound to \(from ?? "")"
                    : "\(port) is unbound, revision \(answer.revision)")
        }
        if let owner { note("\(owner) won't release this port now: selvage delete port \(port) frees its addresses") }
        try waiting.report(answer.wait)
    }
}

/// `selvage migrate`.
struct MigrateCommand: ReportingCommand {
    static let configuration = CommandConfiguration(
        commandName: "migrate", abstract: "Move a port to another host without breaking its connections.",
        discussion: """
            Connection state is replicated to the destination host before the port moves. All hosts then redirect \
            their flows, so no gratuitous ARP is needed. The command returns when all running nodes have applied the \
            change.

            Run it after the VM has paused on the source host and before it resumes on the destination host. The \
            destination interface doesn't have to exist yet.

                selvage migrate acme/web/vm1 h2 --interface tap3

            \(ExitStatus.help)
            """)
    @OptionGroup var output: OutputOptions
    @Option(help: "Maximum time to wait for nodes to apply the change, in seconds.") var waitSeconds = 10
    @Argument(help: "The port, as tenant/device/port or a unique suffix.", completion: .ports) var port: String
    @Argument(help: "The destination host.", completion: .hosts) var host: String
    @Option(help: "The interface on the destination host. Default: the current interface name.") var interface: String?
    @OptionGroup var client: ClientOptions

    func perform() async throws {
        let port = try await Objects.resolve(port, of: Objects.kind("port"), client)
        var old = ""
        try await waitForState()
        let query = [("wait", "true"), ("waitSeconds", "\(waitSeconds)"), ("moves", "true")]
        let answer = try await Binding.change(port, client, query) { resource in
            guard let from = resource["host"]?.text, let name = resource["interface"]?.text else {
                throw ValidationError(
                    "\(port) is not bound to a host: bind it with selvage bind \(port) \(host) INTERFACE")
            }
            if resource["guest"] != nil, from != host {
                throw Complaint(
                    "\(port) belongs to a guest on a host bridge",
                    remedy: "migrate the guest with its hypervisor, and the port follows")
            }
            old = from
            if from != host { resource = resource.merging(["keep": .null, "next": .null, "published": .null]) }
            (resource["host"], resource["interface"]) = (.string(host), .string(interface ?? name))
        }
        try output.show(answer) {
            print(
                old == host
                    ? "\(port) is already on \(host)"
                    : "\(port) moved from \(old) to \(host), revision \(answer.revision)")
        }
        var options = WaitOptions()
        options.waitSeconds = waitSeconds
        try options.report(answer.wait)
        await Binding.noteProblem(of: port, on: host, client)
    }

    /// Waits until the host has caught up with the queried node.
    private func waitForState() async throws {
        for _ in 0..<30 {
            let known = try? await client.ask { try await $0.ask(Reports.replication, host: host) }
            // Binding to an unreachable host is allowed: it takes effect when the interface appears.
            guard let known else { return }
            if known.peers.allSatisfy({ $0.missing == 0 && $0.backlog == 0 }) { return }
            try await Task.sleep(for: .milliseconds(100))
        }
    }
}
