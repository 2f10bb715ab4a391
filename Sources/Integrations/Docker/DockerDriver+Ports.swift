// SPDX-License-Identifier: Apache-2.0
import API
import Endpoints
import Fields
import Machines
import Runtimes
import Store
import Synchronization
import Topology
import Wire

/// Published ports of Docker's containers.
///
/// Docker asks the network with the container's default route to publish them, and revokes that when the route moves. A way out
/// needs that route for the answers. An attachment doesn't, and Docker never asks a network without a gateway: so these publish
/// when the container joins.
extension DockerDriver {
    /// One `-p`, or one port of a range.
    struct Mapping {
        var port: PublishedPort
        /// With `-p 9000-9010:80`, any free port up to this one will do.
        var last: UInt16

        static func all(in body: Value) throws -> [Mapping] {
            try body[at: "Options", "com.docker.network.portmap"].items.map { item in
                let port = try PublishedPort(
                    IPProtocol.name(of: UInt8(clamping: item[at: "Proto"].number ?? 0)), address: item[at: "HostIP"],
                    port: item[at: "HostPort"].number, target: item[at: "Port"].number)
                return Mapping(port: port, last: max(port.port, UInt16(clamping: item[at: "HostPortEnd"].number ?? 0)))
            }
        }
    }

    /// The mappings of endpoints between `CreateEndpoint` and `Join`, by interface. Only the first call leaves out those that
    /// Docker's own bridge has published, and only the second names the container.
    static let unpublished = Mutex<[String: [Mapping]]>([:])

    func noteContainer(_ veth: Veth, _ body: Value, publishes: Bool) async throws {
        let mappings = Self.unpublished.withLock { $0.removeValue(forKey: veth.name) } ?? []
        let container = body[at: "SandboxKey"].word.map { shortHash($0, 15) }
        try await publish(!publishes || needsDefaultRoute(veth) ? [] : mappings, by: veth, container: container)
    }

    func publishByDefaultRoute(_ veth: Veth, _ body: Value) async throws {
        let mappings = try Mapping.all(in: body)
        guard let port = node.replica.localState.topology.port(at: place(veth)), port.published.isEmpty,
            !mappings.isEmpty
        else { return }
        _ = try await node.settle(publish(mappings, by: veth, container: port.container), replacing: port)
    }

    func unpublish(_ veth: Veth) async throws {
        let topology = node.replica.localState.topology
        guard let port = topology.port(at: place(veth)), !port.published.isEmpty else { return }
        // The network that gets the route may have no way to publish.
        if !needsDefaultRoute(veth), !siblings(of: port, container: port.container, topology).isEmpty { return }
        try await publish([], by: veth, container: port.container)
        try await node.updateHost(for: nil)
    }

    private func needsDefaultRoute(_ veth: Veth) -> Bool {
        let topology = node.replica.localState.topology
        return topology.port(at: place(veth)).map(topology.needsDefaultRoute) ?? false
    }

    /// The container's other ports that have its published ones.
    private func siblings(of port: Port, container: String?, _ topology: Topology) -> [Port] {
        container == nil
            ? []
            : topology.ports(on: node.name) {
                $0.container == container && $0.path != port.path && !$0.published.isEmpty
            }
    }

    @discardableResult
    private func publish(_ mappings: [Mapping], by veth: Veth, container: String?) async throws -> Port {
        var taken: [PublishedPort] = []
        for transport in Set(mappings.filter { $0.last > $0.port.port }.map(\.port.transport)) {
            taken += try await node.takenPorts(transport)
        }
        return try await node.editLocalPorts(for: nil) { edit in
            guard var port = edit.base.port(at: place(veth)) else { throw Self.lostPort }
            var request = InterfaceRequest.blank
            request.container = container
            if !mappings.isEmpty {
                let busy = taken + edit.base.ports(on: node.name).flatMap(\.published)
                request.published =
                    siblings(of: port, container: container, edit.base).first?.published
                    ?? Self.choose(mappings, avoiding: busy)
            }
            port.container = request.container
            try edit.publish(request.published, by: &port, isPresent: node.isPresent)
            edit.put(port)
            return port
        }
    }

    /// If a choice has no free port, its last one is refused later.
    private static func choose(_ mappings: [Mapping], avoiding taken: [PublishedPort]) -> [PublishedPort] {
        var chosen: [PublishedPort] = []
        for mapping in mappings {
            var item = mapping.port
            while item.port < mapping.last, (taken + chosen).contains(where: item.overlaps) { item.port += 1 }
            chosen.append(item)
        }
        return chosen.joinedToRanges
    }
}
