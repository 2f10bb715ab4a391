// SPDX-License-Identifier: Apache-2.0
import API
import Answers
import Client
import Endpoints
import Fields
import HostStack
import Linux
import Machines
import NIOCore
import Netlink
import Runtimes
import Store
import Synchronization
import Topology
import Wire

/// Docker's remote network and IPAM drivers. All their state is in ports, and in the ids of pools, which Docker keeps.
///
/// A container's start takes three calls. `RequestAddress` makes a port, known by its MAC. `CreateEndpoint` binds it to a veth pair.
/// `Join` gives it the container's name. For published ports see `DockerDriver+Ports.swift`.
package struct DockerDriver: Sendable {
    let node: any NodeInterface
    private static let owner = Reattachments.anonymousOwner
    private static let addressSpace: Value = "selvage"

    package init(_ node: any NodeInterface) { self.node = node }

    package func answer(_ call: String, _ body: Value) async -> Value? {
        do { return try await perform(call, body) } catch {
            return [call.hasPrefix("Ipam") ? "Error" : "Err": .string(APIError(error).message)]
        }
    }

    private func perform(_ call: String, _ body: Value) async throws -> Value? {
        let veth = Self.veth(of: body)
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
        case "NetworkDriver.ProgramExternalConnectivity": try await publishByDefaultRoute(veth, body)
        case "NetworkDriver.RevokeExternalConnectivity": try await unpublish(veth)
        case "NetworkDriver.DeleteEndpoint":
            Self.unpublished.withLock { $0[veth.name] = nil }
            try await node.hostThread.run { veth.remove() }
        case "IpamDriver.ReleasePool", "NetworkDriver.DeleteNetwork", "NetworkDriver.Leave",
            "NetworkDriver.DiscoverNew", "NetworkDriver.DiscoverDelete":
            break
        default: return nil
        }
        return [:]
    }

    private static let usage = MachineError(
        .invalid, "the network", "gets its addresses and options from Selvage's IPAM driver",
        "use --ipam-driver selvage --ipam-opt bridge=TENANT/BRIDGE with docker network create, and external: true in Compose"
    )

    static func veth(of body: Value) -> Veth { Veth(for: owner, body[at: "EndpointID"].words()) }
    func place(_ veth: Veth) -> HostInterface { HostInterface(host: node.name, interface: veth.name) }
    private func ownPorts(_ topology: Topology) -> [Port] {
        topology.ports(on: node.name).filter { $0.owner == Self.owner }
    }

    // MARK: - Addresses

    private func requestPool(_ body: Value) async throws -> Value {
        guard let name = body[at: "Options", "bridge"].word else { throw Self.usage }
        _ = try ContainerOptions(network: body[at: "Options"], owner: Self.owner).request()
        if let key = ["socket", "publish"].first(where: { body[at: "Options"][$0] != nil }) {
            throw MachineError(.invalid, key, "has no effect with Docker", "leave it out")
        }
        if body[at: "SubPool"].word != nil {
            throw MachineError(.invalid, "--ip-range", "isn't supported", "set assign on the bridge")
        }
        // Docker asks again for the pools of its networks when it starts.
        do { try await node.replica.barrier(leaderlessFor: .seconds(3)) } catch StoreRefusal.noQuorum {}
        let family: AddressFamily = body[at: "V6"] == true ? .ipv6 : .ipv4
        let wanted = try body[at: "Pool"].word.map { try Prefix(parsing: $0) }
        guard
            let network = try node.replica.localState.topology.bridge(named: name).networks.first(where: {
                $0.family == family && wanted ?? $0 == $0
            })
        else {
            throw MachineError(
                .invalid, name, "has no subnet \(wanted?.description ?? "of \(family)")",
                wanted == nil && family == .ipv4
                    ? "add an IPv4 subnet, or pass --ipv4=false to Docker" : "selvage get bridges lists them")
        }
        if wanted == nil { try Self.countOffer(network) }
        let id: Value = ["options": body[at: "Options"], "subnet": .text(network)]
        return ["PoolID": .string(String(decoding: id.json, as: UTF8.self)), "Pool": .text(network)]
    }

    /// The number of offers of each pool since Docker last took it.
    private static let offers = Mutex<[Prefix: Int]>([:])
    private static let mostOffers = 16

    /// Docker up to 26 asks again for as long as a pool overlaps a route or a name server of the host.
    private static func countOffer(_ network: Prefix) throws {
        try offers.withLock { offers in
            offers[network, default: 0] += 1
            guard offers[network, default: 0] > mostOffers else { return }
            offers[network] = nil
            throw MachineError(
                .invalid, network, "is refused by Docker because it overlaps a host route", "add --subnet \(network)")
        }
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
        Self.offers.withLock { $0[network] = nil }
        let wanted = IPAddress(body[at: "Address"].words())
        return try await node.editLocalPorts(for: nil) { edit in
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
            // Docker names the container later, and a declaration must hold from its first packet.
            let workloadName = bridge.workloads.isEmpty ? nil : Port.unnamedWorkload
            if edit.isLocal,
                var port = reusablePort(for: mac, wanted, request, at: reservation, in: edit.base)?.withoutDeclarations,
                let address = port.addresses.first(where: { $0.network == network })
            {
                edit.delete(port.key)
                port.path = edit.topology.freePath(on: bridge.path, like: "", at: reservation) { _ in false }
                port.attachment = .exterior(host: node.name, interface: reservation.interface)
                (port.mac, port.published, port.aliases, port.container) = (mac, [], [], nil)
                port.workloadName = workloadName
                edit.putWorkload(port)
                return address
            }
            for old in ownPorts(edit.base)
            where old.path.device == bridge.path && old.binding != reservation && !node.isPresent(old.interface ?? "") {
                if old.mac == mac || old.addresses.contains(where: { $0.address == wanted }) { edit.delete(old.key) }
            }
            var port =
                edit.topology.port(at: reservation)?.withoutDeclarations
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
            port.workloadName = workloadName
            edit.putWorkload(port)
            return address
        }
    }

    /// The port that a container takes without quorum: one with its fixed address or MAC, or else that of any stopped container
    /// in the network's groups, as Docker's own addresses change hands at a restart.
    private func reusablePort(
        for mac: MACAddress, _ wanted: IPAddress?, _ request: InterfaceRequest, at reservation: HostInterface,
        in topology: Topology
    ) -> Port? {
        let candidates = ownPorts(topology).filter { port in
            "\(port.path.device)" == request.bridge
                && (port.binding == reservation || !node.isPresent(port.interface ?? ""))
                && (wanted == nil || port.addresses.contains { $0.address == wanted })
        }
        if let own = candidates.first(where: { wanted != nil || $0.mac == mac }) {
            return request.security.isEmpty || request.security == own.withoutDeclarations.security ? own : nil
        }
        guard topology.port(at: reservation) == nil else { return nil }
        // A fixed address is hardly the one that follows from its port's MAC.
        let stored = node.replica.state.topology
        func isAutomatic(_ port: Port) -> Bool {
            guard let bridge = stored.bridges[port.path.device], let own = port.addresses.first,
                let original = ownPorts(stored).first(where: { $0.tunnelKey == port.tunnelKey })
            else { return false }
            let pool = AddressPool(of: bridge, in: stored, except: original.path)
            return (try? pool.freeAddress(for: "\(original.mac)", in: [own.network])) == own
        }
        let equals = candidates.filter { $0.withoutDeclarations.security == request.security }
        return equals.first(where: isAutomatic) ?? equals.first
    }

    private func releaseAddress(_ body: Value) async throws {
        let (bridge, address) = (try pool(body).request.bridge, IPAddress(body[at: "Address"].words()))
        try await node.editLocalPorts(for: nil) { edit in
            // The port stays, for the container's next start.
            if edit.isLocal { return }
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
        try await node.editLocalPorts(for: nil) { edit in
            let reserved = ownPorts(edit.base).first {
                $0.mac == mac && Set($0.addresses) == Set(addresses)
                    && $0.interface == Veth(for: Self.owner, "\($0.path.device)", "\($0.mac)").name
            }
            guard var port = reserved ?? edit.base.port(at: place(veth)) else { throw Self.lostPort }
            port.attachment = .exterior(host: node.name, interface: veth.name)
            update(port, veth, try Self.options(of: port, labels: body[at: "Options"]).request(), &edit)
        }
        let mappings = try Mapping.all(in: body)
        Self.unpublished.withLock { $0[veth.name] = mappings }
    }

    static let lostPort = MachineError(.notFound, "the container", "has lost its port", "restart it")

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
        var port = port.withoutDeclarations
        let formerPath = port.path
        if !request.security.isEmpty { port.security = request.security }
        if let name = request.name {
            edit.delete(port.key)
            port.path = edit.topology.freePath(on: port.path.device, like: name, at: place(veth)) {
                $0.owner == Self.owner && $0.host == node.name && !node.isPresent($0.interface ?? "")
            }
            port.workloadName = request.workloadName(at: port.path)
            // Another container may need the address of the port that had this name.
            if edit.isLocal, var displaced = edit.topology.ports[port.path] {
                displaced.path = formerPath
                edit.putWorkload(displaced)
            }
        }
        edit.putWorkload(port)
    }

    /// Asks Docker's own API: it tells drivers neither the name of a container nor its aliases.
    static func ask(_ path: String, seconds: Int64) async throws -> Value {
        try Value(json: await APIClient(.socket("/run/docker.sock"), timeoutSeconds: seconds).call("GET", path).body)
    }

    /// Names a port after its container, unless it has a name. Returns the container's name.
    private func name(_ veth: Veth, _ body: Value, seconds: Int64) async throws -> String? {
        let network = try await Self.ask("/networks/\(percentEncoded(body[at: "NetworkID"].words()))", seconds: seconds)
        let container = network[at: "Containers"].members.first { $0.value[at: "EndpointID"] == body[at: "EndpointID"] }
        var request = InterfaceRequest.blank
        request.name = container?.value[at: "Name"].word
        try await node.editLocalPorts(for: nil) { edit in
            guard let port = edit.base.port(at: place(veth)), port.path.name.hasPrefix("port-") else { return }
            update(port, veth, request, &edit)
        }
        return request.name
    }

    /// Docker answers about a container only when its start is over.
    private func addAliases(_ veth: Veth, _ body: Value, container: String) async throws {
        let settings = try await Self.ask("/containers/\(percentEncoded(container))/json", seconds: 300)
        let own = settings[at: "NetworkSettings", "Networks"].members.first {
            $0.value[at: "EndpointID"] == body[at: "EndpointID"]
        }
        let aliases = ContainerOptions.aliases(in: own?.value[at: "Aliases"] ?? [])
        if aliases.isEmpty { return }
        try await node.editLocalPorts(for: nil) { edit in
            guard var port = edit.base.port(at: place(veth))?.withoutDeclarations else { return }
            port.aliases = aliases.subtracting([port.path.name])
            edit.putWorkload(port)
        }
    }

    private func join(_ veth: Veth, _ body: Value) async throws -> Value {
        let topology = node.replica.localState.topology
        guard let known = topology.port(at: place(veth)) else { throw Self.lostPort }
        let planned = GuestSettings(of: known, on: node.name, in: topology)
        try await node.hostThread.run {
            veth.remove()
            veth.expect()
            try RouteNetlink().addBoundVeth(veth.name, peer: veth.spare, mtu: planned.mtu, mac: known.mac)
        }
        let container = try? await name(veth, body, seconds: 2)
        let networks = topology.networks(behind: planned.gateways, of: known.path.device)
        // While Docker itself starts, ports that this network can't publish show that the container has another.
        let hasPorts = !body[at: "Options", "com.docker.network.portmap"].items.isEmpty
        let cannotPublish = hasPorts && !topology.isAttached(node.name, to: known.path.device)
        let isSecondary = networks.isEmpty ? false : await Self.hasOtherGateway(container: container) ?? cannotPublish
        // From version 28, Docker also passes the ports that its own bridge publishes.
        let isPublishedByDocker =
            networks.isEmpty && hasPorts
            ? await Self.hasOtherGateway(container: container, driver: "bridge") ?? cannotPublish : false
        try await noteContainer(veth, body, publishes: !isSecondary && !isPublishedByDocker)
        Task {
            do {
                // Docker answers nothing until it has restarted its containers.
                let container = container == nil ? try await name(veth, body, seconds: 300) : container
                if let container { try await addAliases(veth, body, container: container) }
            } catch  where (error as? APIRefusal)?.status != 404 {
                DroppedErrors.note("can't register a Docker container's DNS names", error)
            } catch {}
        }
        let settings = try await node.settle(node.replica.localState.topology.port(at: place(veth)) ?? known)
        // Without a gateway, Docker would add an interface to its own bridge, past all filters.
        var answer: Value = [
            "InterfaceName": ["SrcName": .string(veth.spare), "DstPrefix": "eth"], "DisableGatewayService": true,
            "StaticRoutes": .array(
                settings.routes.map {
                    ["Destination": .text($0.destination), "RouteType": .integer(0), "NextHop": .text($0.gateway)]
                }),
        ]
        if isSecondary { addSecondaryRoutes(to: networks, settings, sandbox: body[at: "SandboxKey"].words()) }
        for gateway in settings.gateways where !isSecondary {
            answer[gateway.family == .ipv4 ? "Gateway" : "GatewayIPv6"] = .text(gateway)
        }
        return answer
    }
}
