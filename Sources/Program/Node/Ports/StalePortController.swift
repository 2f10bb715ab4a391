// SPDX-License-Identifier: Apache-2.0
import API
import Agent
import Controllers
import Endpoints
import Linux
import Log
import Machines
import Netlink
import Runtimes
import Store
import Topology

/// Releases the ports of machines that ended without a word from their runtime, see `PortCollector`.
struct StalePortController: NodeService, Reconciler {
    let name: String
    let replica: Replica
    let hostThread: SerialThread
    var collector = PortCollector()
    var isScanDue = true

    var controllers: [Controller] {
        [
            Controller("stale-ports", on: [.linksChanged, .topologyChanged], reconciler: self).with(
                cooldown: .fixed(.milliseconds(500)))
        ]
    }

    mutating func reconcile(_ pass: inout Pass) async throws {
        // Scan one pass after a trigger, so that a runtime has time to release its port itself.
        pass.period = .seconds(1)
        guard exchange(&isScanDue, with: pass.isTriggered) || collector.isWaiting else { return }
        let ports = replica.localState.topology.ports(on: name, where: { $0.keep != nil })
        let missing = ports.isEmpty ? [:] : try await hostThread.run { [self] in self.missing(ports) }
        var problem: String?
        for interface in collector.due(missing: missing, now: Double(monotonicNanoseconds()) / 1e9) {
            do { try await collect(interface) } catch is StoreRefusal { break } catch {
                problem = "the port of \(interface), which is gone, can't be cleaned up: \(APIError(error).message)"
            }
        }
        replica.alarms.set(
            .collector, problem.map { Alarm(.collector, $0, remedy: "delete it: selvage delete port") })
        if !isScanDue, !collector.isWaiting { pass.period = nil }
    }

    /// The `keep` of the ports whose interfaces are gone, by interface.
    private func missing(_ ports: [Port], links: () throws -> [RouteNetlink.Link] = LinkCache.links) -> [String: UInt32]
    {
        let connecting = ConnectingInterfaces.all
        let links = ports.contains { $0.keep == 0 } ? try? links() : nil
        let unmarked = Set(
            (links ?? []).filter { $0.alias != PortCollector.alias && Veth(named: $0.name) == nil }.map(\.name))
        var found: [String: UInt32] = [:]
        for port in ports {
            guard let interface = port.interface(on: name), !connecting.contains(interface) else { continue }
            if !Veth.isPresent(interface) || port.keep == 0 && unmarked.contains(interface) {
                found[interface] = port.keep
            }
        }
        return found
    }

    private func collect(_ interface: String) async throws {
        let place = HostInterface(host: name, interface: interface)
        try await replica.commitReattachments()
        let outcome = await replica.write(from: .confirmed) { draft in
            // Not from the cache: the kernel doesn't announce the alias of a link that is down.
            draft.edit {
                missing($0.base.port(at: place).map { [$0] } ?? [], links: { try RouteNetlink().links() }).isEmpty
                    ? nil : $0.release(place)
            }
        }
        // After an unknown outcome the next round finds the port again, or doesn't.
        guard let port = try outcome.get().result else { return }
        try await hostThread.run { if !Veth.isPresent(interface) { Veth(named: interface)?.remove() } }
        Log.ports.info(
            "port released: its interface is gone", metadata: port.path.logFields(["interface": "\(interface)"]))
    }
}
