// SPDX-License-Identifier: Apache-2.0
import API
import Answers
import Client
import Endpoints
import Fields
import Linux
import Machines
import Netlink
import Runtimes
import Store
import Topology
import Wire

/// Docker gives a container's default route to its first network by name that has a gateway, and only that network publishes
/// ports. A router that leads nowhere outside must not take both away from another network.
extension DockerDriver {
    /// Docker refuses to connect a network that overlaps a route of the main table.
    private static let secondaryTable: UInt32 = 0x5e

    /// Whether a container also has a network of another driver that leads outside; `nil` if Docker doesn't say.
    static func hasOtherGateway(container: String?, driver: String? = nil) async -> Bool? {
        // Unlike the container's own page, the list doesn't wait for the end of its start.
        guard let container, case let filter = percentEncoded(#"{"name":["\#(container)"]}"#),
            let all = try? await ask("/containers/json?all=1&filters=\(filter)", seconds: 2),
            let own = all.items.first(where: { $0[at: "Names"].items.contains { $0.word == "/" + container } })
        else { return nil }
        for name in own[at: "NetworkSettings", "Networks"].members.map(\.key) {
            guard let network = try? await ask("/networks/\(percentEncoded(name))", seconds: 2) else { return nil }
            let own = network[at: "Driver"].word
            if own != "selvage", driver ?? own == own, network[at: "Internal"] != true { return true }
        }
        return false
    }

    /// Docker gets no gateway for such a network. The node adds the routes, once the container has the interface.
    func addSecondaryRoutes(to networks: [Prefix], _ settings: GuestSettings, sandbox: String) {
        Task {
            for attempt in 1...100 {
                try await Task.sleep(for: .milliseconds(5 * attempt))
                do {
                    return try await node.hostThread.run {
                        try NetworkNamespace.open(sandbox).inside { try Self.addRoutes(to: networks, settings) }
                    }
                } catch  where attempt == 100 {
                    DroppedErrors.note("can't add a network's routes to a Docker container", error)
                } catch {}
            }
        }
    }

    private static func addRoutes(to networks: [Prefix], _ settings: GuestSettings) throws {
        let route = try RouteNetlink()
        guard let link = try route.links().first(where: { $0.mac == settings.mac }) else {
            throw MachineError(.notFound, settings.interface, "didn't appear in the container", "connect it again")
        }
        let metric = 2000 + UInt32(link.index)
        for gateway in settings.gateways {
            for network in networks where network.family == gateway.family {
                try route.setRoute(to: network, via: gateway, on: link.name, table: secondaryTable, metric: metric)
            }
            try route.setRoute(
                to: .all(gateway.family), via: gateway, on: link.name, table: RoutingRule.mainTable, metric: metric)
            var connected = RoutingRule(gateway.family, priority: 32_700, .lookup(RoutingRule.mainTable))
            connected.suppressedPrefixLength = 0
            try route.add(connected)
            try route.add(RoutingRule(gateway.family, priority: 32_701, .lookup(secondaryTable)))
        }
    }
}
