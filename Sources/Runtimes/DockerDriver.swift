// SPDX-License-Identifier: Apache-2.0
import API
import Endpoints
import Fields
import Linux
import Machines
import Store
import Topology
import Wire

/// Docker's remote network and IPAM drivers. All their state is in ports, and in the ids of pools, which Docker keeps.
///
/// A container's start takes three calls. `RequestAddress` makes a port, known by its MAC. `CreateEndpoint` binds it to a veth pair.
/// `Join` gives it the container's name.
package struct DockerDriver: Sendable {
    private let node: any NodeInterface
    private static let owner = "docker"
    private static let addressSpace: Value = "selvage"

    package init(_ node: any NodeInterface) { self.node = node }

    package func answer(_ call: String, _ body: Value) async -> Value? {
        do { return try await perform(call, body) } catch {
            return [call.hasPrefix("Ipam") ? "Error" : "Err": .string(APIError(error).message)]
        }
    }

    private func perform(_ call: String, _ body: Value) async throws -> Value? {
        let veth = Veth(for: Self.owner, body[at: "EndpointID"].words())
        switch call {
        case "Plugin.Activate": return ["Implements": ["NetworkDriver", "IpamDriver"]]
        case "NetworkDriver.GetCapabilities": return ["Scope": "local", "ConnectivityScope": "global"]
        case "IpamDriver.GetCapabilities": return ["RequiresMACAddress": true]
        case "IpamDriver.GetDefaultAddressSpaces":
            return ["LocalDefaultAddressSpace": Self.addressSpace, "GlobalDefaultAddressSpace": Self.addressSpace]
        case "IpamDriver.RequestPool": return try await requestPool(body)
        case "IpamDriver.RequestAddress": return ["Address": .text(try await requestAddress(body))]
        case "IpamDriver.ReleaseAddress": try await releaseAddress(body)
        case "NetworkDriver.CreateNetwork":
            let pools = body[at: "IPv4Data"].items + body[at: "IPv6Data"].items
            let misplaced = body[at: "Options", "com.docker.network.generic"].members.contains {
                !$0.key.hasPrefix("com.docker.") && $0.key != "bridge"
            }
            if body[at: "Options", "com.docker.network.internal"] == true {
                throw MachineError(
                    .invalid, "--internal", "isn't supported", "use a bridge without a router, or security groups")
            }
            guard pools.allSatisfy({ $0[at: "AddressSpace"] == Self.addressSpace }), !misplaced else {
                throw Self.usage
            }
        case "NetworkDriver.CreateEndpoint": try await createEndpoint(veth, body)
        case "NetworkDriver.Join": return try await join(veth, body)
        case "NetworkDriver.EndpointOperInfo": return ["Value": [:]]
        case "NetworkDriver.DeleteEndpoint": await node.hostThread.run { veth.remove() }
        case "IpamDriver.ReleasePool", "NetworkDriver.DeleteNetwork", "NetworkDriver.Leave",
            "NetworkDriver.DiscoverNew", "NetworkDriver.DiscoverDelete",
            "NetworkDriver.ProgramExternalConnectivity", "NetworkDriver.RevokeExternalConnectivity":
            break
        default: return nil
        }
        return [:]
    }

    private static let usage = MachineError(
        .invalid, "the network", "gets its addresses and options from Selvage's IPAM driver",
        "use --ipam-driver selvage --ipam-opt bridge=TENANT/BRIDGE")

    private func place(_ veth: Veth) -> HostInterface { HostInterface(host: node.name, interface: veth.name) }
    private func ownPorts(_ topology: Topology) -> [Port] {
        topology.ports(on: node.name).filter { $0.owner == Self.owner }
    }

    // MARK: - Addresses

    private func requestPool(_ body: Value) async throws -> Value {
        guard let name = body[at: "Options", "bridge"].word else { throw Self.usage }
        _ = try ContainerOptions(network: body[at: "Options"], owner: Self.owner).request()
        if body[at: "SubPool"].word != nil {
            throw MachineError(.invalid, "--ip-range", "isn't supported", "set assign on the bridge")
        }
        try await node.replica.barrier()
        let family: AddressFamily = body[at: "V6"] == true ? .ipv6 : .ipv4
        let wanted = try body[at: "Pool"].word.map { try Prefix(parsing: $0) }
        guard
            let network = try node.replica.state.topology.bridge(named: name).networks.first(where: {
                $0.family == family && wanted ?? $0 == $0
            })
        else {
            throw MachineError(
                .invalid, name, "has no subnet \(wanted?.description ?? "of \(family)")",
                "selvage get bridges lists them")
        }
        let id: Value = ["options": body[at: "Options"], "subnet": .text(network)]
        return ["PoolID": .string(String(decoding: id.json, as: UTF8.self)), "Pool": .text(network)]
    }

    private func pool(_ body: Value) throws -> (request: InterfaceRequest, network: Prefix) {
        let id = try Value(json: Array(body[at: "PoolID"].words().utf8))
        return (
            try ContainerOptions(network: id[at: "options"], owner: Self.owner).request(),
            try Prefix(parsing: id[at: "subnet"].words())
        )
    }

    private func requestAddress(_ body: Value) async throws -> InterfaceAddress {
        let (request, network) = try pool(body)
        let wanted = IPAddress(body[at: "Address"].words())
        return try await node.edit(for: nil) { edit in
            let bridge = try edit.base.bridge(named: request.bridge ?? "")
            // The gateway and auxiliary addresses come without a MAC.
            guard let mac = MACAddress(body[at: "Options", "com.docker.network.endpoint.macaddress"].words()) else {
                let gateway = edit.base.gateway(of: bridge, in: network) ?? network.address.advanced(by: 1)
                if let wanted, wanted != gateway {
                    throw MachineError(
                        .invalid, wanted, "isn't the bridge's gateway", "leave out --gateway and --aux-address")
                }
                return InterfaceAddress(gateway, length: network.length)
            }
            let placeholder = Veth(for: Self.owner, "\(bridge.path)", "\(mac)")
            placeholder.expect()
            let reservation = place(placeholder)
            for old in ownPorts(edit.base)
            where old.path.device == bridge.path && old.binding != reservation && !node.isPresent(old.interface ?? "") {
                if old.mac == mac || old.addresses.contains(where: { $0.address == wanted }) { edit.delete(old.key) }
            }
            var port =
                edit.topology.port(at: reservation)
                ?? Port(
                    path: edit.topology.freePath(on: bridge.path, like: "", at: reservation) { _ in false },
                    kind: .bridge)
            let pool = AddressPool(of: bridge, in: edit.topology, except: port.path)
            let address = try wanted.map(pool.interfaceAddress) ?? pool.freeAddress(for: "\(mac)", in: [network])
            port.addresses = port.addresses.filter { $0.network != network } + [address]
            port.attachment = .exterior(host: node.name, interface: reservation.interface)
            (port.mac, port.owner, port.security, port.keep) = (
                mac, Self.owner, request.security, request.keep
            )
            edit.put(port)
            return address
        }
    }

    private func releaseAddress(_ body: Value) async throws {
        let (bridge, address) = (try pool(body).request.bridge, IPAddress(body[at: "Address"].words()))
        try await node.edit(for: nil) { edit in
            for var port in ownPorts(edit.base)
            where port.path.device.description == bridge && port.addresses.contains(where: { $0.address == address }) {
                if Veth(named: port.interface ?? "")?.isInContainer == true { continue }
                port.addresses.removeAll { $0.address == address }
                if port.addresses.isEmpty { edit.delete(port.key) } else { edit.put(port) }
            }
        }
    }

    // MARK: - Endpoints

    private func createEndpoint(_ veth: Veth, _ body: Value) async throws {
        veth.expect()
        let mac = MACAddress(body[at: "Interface", "MacAddress"].words())
        let addresses = ["Address", "AddressIPv6"].compactMap {
            try? InterfaceAddress(parsing: body[at: "Interface", $0].words())
        }
        try await node.edit(for: nil) { edit in
            let reserved = ownPorts(edit.base).first {
                $0.mac == mac && Set($0.addresses) == Set(addresses)
                    && $0.interface == Veth(for: Self.owner, "\($0.path.device)", "\($0.mac)").name
            }
            guard var port = reserved ?? edit.base.port(at: place(veth)) else { throw Self.lostPort }
            port.attachment = .exterior(host: node.name, interface: veth.name)
            var options = try Self.options(of: port, labels: body[at: "Options"])
            for item in body[at: "Options", "com.docker.network.portmap"].items {
                let transport = IPProtocol.name(of: UInt8(clamping: item[at: "Proto"].number ?? 0))
                try options.publish(
                    transport, address: item[at: "HostIP"], port: item[at: "HostPort"].number,
                    target: item[at: "Port"].number)
            }
            let request = try options.request()
            try edit.publish(request.published, by: &port, isPresent: node.isPresent)
            update(port, veth, request, &edit)
        }
    }

    private static let lostPort = MachineError(.notFound, "the container", "has lost its port", "start it again")

    private static func options(of port: Port, labels: Value) throws -> ContainerOptions {
        var options = try ContainerOptions(network: ["bridge": .text(port.path.device)], owner: owner)
        try options.add(labels: labels)
        if let request = try? options.request(), request.port != nil || request.mac != nil || !request.addresses.isEmpty
        {
            throw MachineError(
                .invalid, "Docker", "supports only selvage.name and selvage.security", "use --ip and --mac-address")
        }
        return options
    }

    /// Gives a port the name and the groups of a request, where it has some.
    private func update(_ port: Port, _ veth: Veth, _ request: InterfaceRequest, _ edit: inout TopologyEdit) {
        var port = port
        if !request.security.isEmpty { port.security = request.security }
        if let name = request.name {
            edit.delete(port.key)
            port.path = edit.topology.freePath(on: port.path.device, like: name, at: place(veth)) {
                $0.owner == Self.owner && $0.host == node.name && !node.isPresent($0.interface ?? "")
            }
        }
        edit.put(port)
    }

    /// Names a port after its container. Docker never tells drivers that name, so its own API is asked.
    private func name(_ veth: Veth, _ body: Value, seconds: Int64) async throws {
        let docker = APIClient(.socket("/run/docker.sock"), timeoutSeconds: seconds)
        let network = try Value(
            json: await docker.call("GET", "/networks/\(percentEncoded(body[at: "NetworkID"].words()))").body)
        var request = InterfaceRequest.blank
        request.name =
            network[at: "Containers"].members.first { $0.value[at: "EndpointID"] == body[at: "EndpointID"] }?.value[
                at: "Name"
            ].word
        try await node.edit(for: nil) { edit in
            if let port = edit.base.port(at: place(veth)) { update(port, veth, request, &edit) }
        }
    }

    private func join(_ veth: Veth, _ body: Value) async throws -> Value {
        let topology = node.replica.state.topology
        guard let known = topology.port(at: place(veth)) else { throw Self.lostPort }
        let mtu = GuestSettings(of: known, on: node.name, in: topology).mtu
        try await node.hostThread.run {
            veth.remove()
            veth.expect()
            try Veth.add(veth.name, peer: veth.spare, mtu: mtu, mac: known.mac)
        }
        if known.path.name.hasPrefix("port-"), (try? await name(veth, body, seconds: 2)) == nil {
            // Docker answers nothing until it has restarted its containers.
            Task { try? await name(veth, body, seconds: 300) }
        }
        let settings = try await node.settle(node.replica.state.topology.port(at: place(veth)) ?? known)
        // Without a gateway, Docker would add an interface to its own bridge, past all filters.
        var answer: Value = [
            "InterfaceName": ["SrcName": .string(veth.spare), "DstPrefix": "eth"], "DisableGatewayService": true,
            "StaticRoutes": .array(
                settings.routes.map {
                    ["Destination": .text($0.destination), "RouteType": .integer(0), "NextHop": .text($0.gateway)]
                }),
        ]
        for gateway in settings.gateways {
            answer[gateway.family == .ipv4 ? "Gateway" : "GatewayIPv6"] = .text(gateway)
        }
        return answer
    }
}
