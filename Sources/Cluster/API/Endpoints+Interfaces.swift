// SPDX-License-Identifier: Apache-2.0
import Agent
import Datapath
import Endpoints
import Fields
import HTTP
import Linux
import Machines
import Netlink
import Store
import Topology

/// The interfaces of the node's own host, for programs that start machines there.
struct InterfaceEndpoints {
    let node: any NodeInterface

    var all: [Endpoint] { [list, connect, networks, release] }

    private static let settings = Form<GuestSettings>.record().schema
    private static let name = Endpoint.Parameter.path("name", "The interface on this node's host.")

    private func place(_ call: Call) throws -> HostInterface {
        guard HostInterface.isValid(call.part("name")) else {
            throw APIError.invalid(
                call.part("name"), "isn't a valid interface name", "use 1 to 15 characters without spaces")
        }
        return HostInterface(host: node.name, interface: call.part("name"))
    }

    private var list: Endpoint {
        Endpoint(
            method: .get, path: "/v1/interfaces", id: "list-interfaces", tag: "interfaces",
            summary: "The interfaces of this host that have ports.", access: .operator, parameters: [.stale],
            answers: [.init(status: 200, text: "Sorted by port.", schema: .array(Self.settings))],
            problems: [503]
        ) { [node] call in
            _ = try await node.state(for: call)
            let topology = node.replica.localState.topology
            return .json(
                Value.array(
                    topology.ports(on: node.name).map { GuestSettings(of: $0, on: node.name, in: topology).value(.api) }
                ))
        }
    }

    private var connect: Endpoint {
        Endpoint(
            method: .put, path: "/v1/interfaces/{name}", id: "connect-interface", tag: "interfaces",
            summary: "Connect an interface to a port, or to a new port with free addresses.", access: .operator,
            parameters: [Self.name],
            body: .init(type: "application/json", schema: Form<InterfaceRequest>.record().schema),
            answers: [.init(status: 200, text: "The workload's network settings.", schema: Self.settings)],
            problems: [404, 409, 422, 503]
        ) { [node] call in
            let place = try place(call)
            let request = try InterfaceRequest(checking: call.json, as: place.interface)
            ConnectingInterfaces.begin(place.interface)
            defer { ConnectingInterfaces.end(place.interface) }
            let (old, port) = try await node.editLocalPorts(for: call) {
                ($0.base.port(at: place), try $0.connect(place, request, isPresent: node.isPresent))
            }
            // Only now, because until then the name may have had the port of an earlier guest.
            if request.keep == 0 {
                if let former = node.reports.agent.topology.port(at: place), former.path != port.path {
                    _ = await node.wait(for: node.replica.state.topology.revision, seconds: 2)
                }
                try await mark(place.interface)
            }
            let leg = old?.owner == HostLeg.owner && old?.path == port.path ? old : nil
            var settings = try await node.settle(port, replacing: leg)
            settings.hasWayOut = node.replica.localState.topology.outsideRouter(of: port.path.device) != nil
            return .json(settings.value(.api))
        }
    }

    /// See ``PortCollector/alias``.
    private func mark(_ interface: String) async throws {
        try await node.hostThread.run { [agent = node.reports.agent] in
            _ = DroppedErrors.unlessGone("can't mark an interface, so its port will be garbage-collected") {
                try RouteNetlink().setAlias(interface, PortCollector.alias)
            }
            agent.retryBindings()
        }
    }

    private var networks: Endpoint {
        Endpoint(
            method: .get, path: "/v1/interfaces/{name}/networks", id: "list-interface-networks", tag: "interfaces",
            summary: "The networks behind an interface's gateways.", access: .operator, parameters: [Self.name],
            answers: [.init(status: 200, text: "Empty if a gateway may lead anywhere.", schema: .array(.string()))],
            problems: [422]
        ) { [node] call in
            let topology = node.replica.localState.topology
            let networks = topology.port(at: try place(call)).map {
                topology.networks(
                    behind: GuestSettings(of: $0, on: node.name, in: topology).gateways, of: $0.path.device)
            }
            return .json(Value.array((networks ?? []).map { .text($0) }))
        }
    }

    private var release: Endpoint {
        Endpoint(
            method: .delete, path: "/v1/interfaces/{name}", id: "release-interface", tag: "interfaces",
            summary: "Delete the port that was created for an interface. Any other port is only unbound.",
            access: .operator,
            parameters: [Self.name],
            answers: [.init(status: 204, text: "The interface has no port.")], problems: [409, 422, 503]
        ) { [node] call in
            let place = try place(call)
            if let port = try await node.editLocalPorts(for: call, { $0.release(place) }), port.concernsHost {
                // The port is gone in any case. The node retries, and reports what fails.
                try? await node.updateHost(for: nil)
            }
            return .empty
        }
    }
}

extension NodeInterface {
    /// Writes what a planner derives for the workloads of this host. Without quorum, it can only reattach them.
    @discardableResult
    package func editLocalPorts<Result>(for call: Call?, _ plan: (inout TopologyEdit) throws -> Result) async throws
        -> Result
    {
        try await replica.editLocalPorts(by: call?.caller.author, vet: problems, isPresent: isPresent) { edit in
            try call?.confirmCaller()
            return try plan(&edit)
        }
    }

    /// Waits until a port that was just connected on this host carries traffic. Releases it if it can't.
    ///
    /// - Parameter old: the port as it worked before. It comes back in place of the release.
    package func settle(_ port: Port, replacing old: Port? = nil) async throws -> GuestSettings {
        let topology = replica.localState.topology
        let settings = GuestSettings(of: port, on: name, in: topology)
        do {
            // The log doesn't compare published ports. Of two machines that start together, the host refuses the later.
            if port.concernsHost { try await updateHost(for: port) }
            // A slow node elsewhere must not fail the start of a machine.
            _ = await wait(for: topology.revision, seconds: 2)
            if interfaceExists(settings.interface), let problem = await problem(of: port.path) {
                throw APIError.invalid(settings.interface, problem, "take the interface out of any bridge or bond")
            }
        } catch {
            let place = HostInterface(host: name, interface: settings.interface)
            do {
                try await editLocalPorts(for: nil) { edit in if let old { edit.put(old) } else { edit.release(place) } }
            } catch { DroppedErrors.note("can't disconnect a port whose setup failed", error) }
            if port.concernsHost { try? await updateHost(for: nil) }
            throw error
        }
        return settings
    }
}
