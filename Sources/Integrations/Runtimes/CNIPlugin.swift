// SPDX-License-Identifier: Apache-2.0
import Client
import Fields
import Kubernetes
import Machines
import Topology
import Wire

/// The plugin for the Container Network Interface, specification 1.1.0.
struct CNIPlugin {
    private let configuration: Value
    private var network: String { configuration[at: "name"].text ?? "" }
    private var version: String { configuration[at: "cniVersion"].text ?? "" }
    private var socket: String? { configuration[at: "socket"].word }

    private static let versions = ["0.3.0", "0.3.1", "0.4.0", "1.0.0", "1.1.0"]

    /// An error with its code in the specification.
    private struct Failure: Error, CustomStringConvertible {
        enum Code: Int {
            case version = 1
            case environment = 4
            case decoding = 6
            case configuration = 7
            case later = 11
            case unavailable = 50
            case other = 100
        }
        let code: Code
        let description: String
    }

    static func run(_ command: String) async -> Int32 {
        let input = Result { try readInput() }
        let version = (try? input.get())?["cniVersion"] ?? "1.1.0"
        do {
            let answer =
                command == "VERSION"
                ? ["supportedVersions": .array(versions.map(Value.string))]
                : try await CNIPlugin(configuration: input.get()).answer(command)
            if let answer { printJSON(answer.merging(["cniVersion": version])) }
            return 0
        } catch {
            let isWrong =
                (error as? MachineError)?.kind == .invalid || [400, 404, 422].contains((error as? APIRefusal)?.status)
            let code =
                (error as? Failure)?.code
                ?? (error is JSONError
                    ? .decoding : LocalNode.isTemporary(error) ? .later : isWrong ? .configuration : .other)
            printJSON(["cniVersion": version, "code": .integer(code.rawValue), "msg": .string(message(error))])
            return 1
        }
    }

    private func answer(_ command: String) async throws -> Value? {
        guard Self.versions.contains(version) else {
            throw Failure(
                code: .version,
                description: "cniVersion \(version) isn't supported: use \(Self.versions.joined(separator: ", "))")
        }
        switch command {
        case "ADD": return try await add()
        case "DEL": try await link().remove()
        case "CHECK":
            let routes = configuration[at: "prevResult", "routes"].items.compactMap {
                DHCPRoute("\($0[at: "dst"].words()) via \($0[at: "gw"].words())")
            }
            try await link().check(in: variable("CNI_NETNS"), routes: routes)
        case "GC": try await collect()
        case "STATUS":
            do { _ = try await LocalNode(socket: socket).bridge(options().bridge) } catch {
                throw Failure(code: .unavailable, description: message(error))
            }
        default: throw Failure(code: .environment, description: "CNI_COMMAND \(command) isn't known")
        }
        return nil
    }

    private func variable(_ name: String) throws -> String {
        guard let value = environment(name) else { throw Failure(code: .environment, description: "\(name) isn't set") }
        return value
    }

    private func link() throws -> ContainerLink {
        try ContainerLink(
            network: network, container: variable("CNI_CONTAINERID"), interface: variable("CNI_IFNAME"), socket: socket)
    }

    private func options() throws -> ContainerOptions {
        let common = [
            "cniVersion", "cniVersions", "name", "type", "capabilities", "runtimeConfig", "prevResult", "args", "dns",
            "defaultRoute", "kubernetes",
        ]
        // Runtimes add keys with a domain, and some add empty ones.
        let own = configuration.members.filter {
            !common.contains($0.key) && !$0.key.contains("/") && !$0.value.words().isEmpty
        }
        return try ContainerOptions(network: Value(.object(own)), owner: "cni.\(network)")
    }

    private func request() async throws -> InterfaceRequest {
        var options = try options()
        let pairs = (environment("CNI_ARGS") ?? "").split(separator: ";").map { $0.split(separator: "=", maxSplits: 1) }
            .filter { $0.count == 2 }
        let arguments = Value(.object(pairs.map { .init(String($0[0]), .text($0[1])) }))
        let (runtime, conventions) = (configuration[at: "runtimeConfig"], configuration[at: "args", "cni"])
        for item in runtime[at: "portMappings"].items {
            try options.publish(
                item[at: "protocol"].word ?? "tcp", address: item[at: "hostIP"], port: item[at: "hostPort"].number,
                target: item[at: "containerPort"].number)
        }
        if configuration[at: "kubernetes"] == true { return try await podRequest(options, arguments) }
        options.set("name", .text(try variable("CNI_CONTAINERID").prefix(12)))
        // podman lists aliases by network, the conventions of CNI don't.
        let aliases = runtime[at: "aliases"]
        options.identify(
            container: try variable("CNI_CONTAINERID"), aliases: aliases.isObject ? aliases[at: network] : aliases)
        for key in ["NOMAD_GROUP_NAME", "K8S_POD_NAME"] { options.set("name", arguments[at: key]) }
        for source in [arguments, conventions, runtime] {
            for (key, theirs) in [("address", "ip"), ("address", "ips"), ("mac", "mac")] {
                options.set(key, source[at: theirs])
            }
        }
        let labels = Value(
            .object(conventions[at: "labels"].items.map { .init($0[at: "key"].words(), $0[at: "value"]) }))
        for source in [arguments, conventions, labels, runtime[at: "io.kubernetes.cri.pod-annotations"]] {
            try options.add(labels: source)
        }
        for direction in ["ingress", "egress"] {
            options.limit(
                direction, rate: runtime[at: "bandwidth", direction + "Rate"],
                burst: runtime[at: "bandwidth", direction + "Burst"])
        }
        return try options.request()
    }

    /// The controller has made the pod's port, with its addresses and policies. Nothing that a pod says chooses any of that.
    private func podRequest(_ options: ContainerOptions, _ arguments: Value) async throws -> InterfaceRequest {
        guard let namespace = arguments[at: "K8S_POD_NAMESPACE"].word, let name = arguments[at: "K8S_POD_NAME"].word
        else {
            throw Failure(code: .environment, description: "CNI_ARGS lacks K8S_POD_NAMESPACE or K8S_POD_NAME")
        }
        let port = ObjectNames.port(ofPod: ResourceName(namespace, name))
        var uid = arguments[at: "K8S_POD_UID"].word
        // cri-dockerd sends none. The node still checks that the pod is scheduled here.
        if uid == nil { uid = try await LocalNode(socket: socket).uuid(ofPod: "\(options.bridge)/\(port)") }
        var options = options
        options.identify(container: uid ?? "", aliases: [])
        options.set("port", .string(port))
        var request = try options.request()
        request.uuid = uid.map(ObjectNames.uuid)
        return request
    }

    private func add() async throws -> Value {
        let (link, namespace) = (try link(), try variable("CNI_NETNS"))
        let (settings, routes) = try await link.add(
            in: namespace, request(), isRouted: configuration[at: "defaultRoute"] != false)
        let previous = configuration[at: "prevResult"]
        let inner: Value = [
            "name": .string(link.interface), "mac": .text(settings.mac), "mtu": .integer(settings.mtu),
            "sandbox": .string(namespace),
        ]
        let interfaces = previous[at: "interfaces"].items + [["name": .string(link.veth.name)], inner]
        let addresses = settings.addresses.map { address in
            var item: Value = ["address": .text(address), "interface": .integer(interfaces.count - 1)]
            item["gateway"] = settings.gateway(for: address).map { .text($0) }
            if version < "1" { item["version"] = address.address.family == .ipv4 ? "4" : "6" }
            return item
        }
        let names: Value = [
            "nameservers": .array(settings.nameServers.map { .text($0) }),
            "search": .array(settings.search.map(Value.string)),
        ]
        return [
            "interfaces": .array(interfaces), "ips": .array(previous[at: "ips"].items + addresses),
            "routes": .array(
                previous[at: "routes"].items + routes.map { ["dst": .text($0.destination), "gw": .text($0.gateway)] }),
            "dns": [configuration[at: "dns"], previous[at: "dns"]].first { !$0.members.isEmpty } ?? names,
        ]
    }

    /// Removes the network's attachments on this host that the runtime doesn't list.
    private func collect() async throws {
        guard let valid = configuration["cni.dev/valid-attachments"] ?? configuration["cni.dev/attachments"] else {
            return
        }
        let kept = valid.items.map { Veth(for: network, $0[at: "containerID"].words(), $0[at: "ifname"].words()).name }
        let (node, options) = (LocalNode(socket: socket), try options())
        let owner = configuration[at: "kubernetes"] == true ? KubernetesCluster.owner : try options.request().owner
        for settings in try await node.interfaces() where settings.owner == owner && !kept.contains(settings.interface)
        {
            if owner == KubernetesCluster.owner, !settings.port.hasPrefix(options.bridge + "/") { continue }
            Veth(named: settings.interface)?.remove()
            try await node.release(settings.interface)
        }
    }
}
