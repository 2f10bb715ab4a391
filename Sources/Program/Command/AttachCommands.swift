// SPDX-License-Identifier: Apache-2.0
import ArgumentParser
import Fields
import Machines
import Topology

/// `selvage attach`.
struct AttachCommand: ReportingCommand {
    static let configuration = CommandConfiguration(
        commandName: "attach", abstract: "Attach this host to a bridge, with its own interface and IP address.",
        discussion: """
            The host can then reach the workloads on the bridge, and containers can publish ports. Workloads can reach \
            the host's services at that address, unless security groups block them. The attachment persists across \
            reboots.

                selvage attach acme/web --security admin
                selvage attach acme/web --route 10.0.2.0/24

            \(ExitStatus.help)
            """)
    @OptionGroup var output: OutputOptions
    @Argument(help: "The bridge, as tenant/bridge or a unique name.", completion: .bridges) var bridge: String
    @Option(help: "IP address for the host; may be repeated. Default: a free address of each IP family.") var address:
        [String] = []
    @Option(help: "A security group for the host's port; may be repeated. Default: unchanged.") var security: [String] =
        []
    @Option(
        help: """
            A network to route via the bridge's router; may be repeated. "none" removes all routes. Default: unchanged.
            """
    )
    var route: [String] = []
    @OptionGroup var client: ClientOptions

    func perform() async throws {
        let bridge = try await Objects.resolve(bridge, of: Bridge.kind, client)
        let leg = try HostLeg(named: bridge)
        var request: Value = [
            "bridge": .string(bridge), "owner": .string(HostLeg.owner), "security": .array(security.map(Value.string)),
            "addresses": .array(address.map { .string(String($0.prefix { $0 != "/" })) }),
        ]
        if !route.isEmpty { request["hostRoutes"] = .array(route == ["none"] ? [] : route.map(Value.string)) }
        let settings: Value = try await client.value("PUT", "/v1/interfaces/\(leg.boundInterface)", body: request)
        try output.show(settings.merging(["interface": .string(leg.interface)])) {
            print(
                "\(leg.interface) has \(settings["addresses"]?.words() ?? ""), as port \(settings["port"]?.words() ?? "")"
            )
        }
    }
}

/// `selvage detach`.
struct DetachCommand: ReportingCommand {
    static let configuration = CommandConfiguration(
        commandName: "detach", abstract: "Detach this host from a bridge.",
        discussion: """
            Any ports that the bridge's containers publish on this host stop working.

                selvage detach acme/web

            \(ExitStatus.help)
            """)
    @OptionGroup var output: OutputOptions
    @Argument(help: "The bridge, as tenant/bridge or a unique name.", completion: .bridges) var bridge: String
    @OptionGroup var client: ClientOptions

    func perform() async throws {
        let bridge = try await Objects.resolve(bridge, of: Bridge.kind, client)
        let interface = try HostLeg(named: bridge).boundInterface
        guard
            let settings = try await client.get("/v1/interfaces").items.first(where: {
                $0["interface"]?.text == interface
            })
        else {
            throw Complaint("the host isn't attached to \(bridge)", ExitStatus.notFound)
        }
        try await client.call("DELETE", "/v1/interfaces/\(interface)")
        try output.show(settings) { print("detached the host from \(bridge)") }
    }
}

extension HostLeg {
    fileprivate init(named bridge: String) throws {
        guard let path = DevicePath(bridge) else {
            throw Complaint("\(bridge): expected tenant/bridge", ExitStatus.usage)
        }
        self.init(path)
    }
}
