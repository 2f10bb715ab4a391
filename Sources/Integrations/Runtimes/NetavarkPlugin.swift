// SPDX-License-Identifier: Apache-2.0
import Fields
import Machines
import Wire

/// The network driver of podman 5: netavark's plugin API 1.0.0.
enum NetavarkPlugin {
    static func run(_ arguments: [String], version: String) async -> Int32 {
        do {
            switch arguments[0] {
            case "info": printJSON(["version": .string(version), "api_version": "1.0.0"])
            case "create": printJSON(try await create(readInput()))
            case "setup": printJSON(try await setUp(readInput(), in: arguments.last ?? ""))
            default: try await link(readInput()).remove()
            }
            return 0
        } catch {
            printJSON(["error": .string(message(error))])
            return 1
        }
    }

    private static func options(_ network: Value) throws -> ContainerOptions {
        var options = try ContainerOptions(network: network[at: "options"], owner: "podman")
        try options.add(labels: network[at: "labels"])
        return options
    }

    /// The cluster assigns addresses and answers for names. podman would count addresses for each host by itself.
    private static func create(_ network: Value) async throws -> Value {
        let options = try options(network)
        _ = try options.request()
        let subnets = try await LocalNode(socket: options.socket).bridge(options.bridge)[at: "subnets"].items
        try refuseIgnored(network, subnets: subnets.map { $0.words() })
        return network.merging([
            "subnets": .array(subnets.map { ["subnet": $0] }), "ipam_options": ["driver": "none"], "dns_enabled": false,
            "ipv6_enabled": .boolean(subnets.contains { $0.words().contains(":") }),
        ])
    }

    private static func refuseIgnored(_ network: Value, subnets: [String]) throws {
        let given = network[at: "subnets"].items
        let options: [(name: String, isGiven: Bool, remedy: String)] = [
            (
                "--subnet", given.contains { !subnets.contains($0[at: "subnet"].words()) },
                "the bridge has \(subnets.joined(separator: ", "))"
            ),
            ("--ip-range", given.contains { !$0[at: "lease_range"].members.isEmpty }, "set assign on the bridge"),
            ("--gateway", given.contains { $0[at: "gateway"].word != nil }, "link a router to the bridge"),
            ("--route", !network[at: "routes"].items.isEmpty, "set routes in the bridge's dhcp"),
            ("--dns", !network[at: "network_dns_servers"].items.isEmpty, "set forward in the bridge's dns"),
            ("--ipam-driver", network[at: "ipam_options", "driver"].word == "dhcp", "the cluster assigns addresses"),
        ]
        guard let option = options.first(where: \.isGiven) else { return }
        throw MachineError(.invalid, option.name, "would have no effect", "leave it out: \(option.remedy)")
    }

    private static func link(_ input: Value) -> ContainerLink {
        ContainerLink(
            network: input[at: "network", "name"].words(), container: input[at: "container_id"].words(),
            interface: input[at: "network_options", "interface_name"].words(),
            socket: input[at: "network", "options", "socket"].word)
    }

    private static func setUp(_ input: Value, in namespace: String) async throws -> Value {
        var options = try options(input[at: "network"])
        let (own, link) = (input[at: "network_options"], link(input))
        options.set("name", input[at: "container_name"])
        options.identify(container: input[at: "container_id"].words(), aliases: own[at: "aliases"])
        options.set("address", own[at: "static_ips"])
        options.set("mac", own[at: "static_mac"])
        try options.add(labels: own[at: "options"])
        for item in input[at: "port_mappings"].items {
            for transport in item[at: "protocol"].words().split(separator: ",") {
                try options.publish(
                    String(transport), address: item[at: "host_ip"], port: item[at: "host_port"].number,
                    target: item[at: "container_port"].number, count: max(item[at: "range"].number ?? 1, 1))
            }
        }
        let (settings, _) = try await link.add(
            in: namespace, options.request(), isRouted: input[at: "network", "internal"] != true)
        let subnets = settings.addresses.map { address -> Value in
            ["ipnet": .text(address), "gateway": settings.gateway(for: address).map { .text($0) } ?? .null]
        }
        return [
            "interfaces": [link.interface: ["mac_address": .text(settings.mac), "subnets": .array(subnets)]],
            "dns_server_ips": .array(settings.nameServers.map { .text($0) }),
            "dns_search_domains": .array(settings.search.map(Value.string)),
        ]
    }
}
