// SPDX-License-Identifier: Apache-2.0
import API
import Endpoints
import Linux
import Machines
import Netlink
import Runtimes
import Store
import Synchronization
import Topology

/// Releases the ports of machines that ended without a word from their runtime, see `PortCollector`.
final class CollectorService: NodeService {
    private let context: NodeContext
    private let linksChanged = Atomic(true)

    init(_ context: NodeContext) { self.context = context }

    func handle(_ event: NodeEvent) { if case .linksChanged = event { linksChanged.store(true, ordering: .relaxed) } }

    func run() async {
        var collector = PortCollector()
        var revision: UInt64 = 0
        repeat {
            let topology = context.replica.state.topology
            guard
                linksChanged.exchange(false, ordering: .relaxed) || topology.revision != revision || collector.isWaiting
            else { continue }
            revision = topology.revision
            let ports = topology.ports(on: context.name, where: { $0.keep != nil })
            let missing = ports.isEmpty ? [:] : await context.hostThread.run { [self] in self.missing(ports) }
            var problem: String?
            for interface in collector.due(missing: missing, now: Double(monotonicNanoseconds()) / 1e9) {
                do { try await collect(interface) } catch is StoreRefusal { break } catch {
                    problem = "the port of \(interface), which is gone, can't be collected: \(APIError(error).message)"
                }
            }
            context.alarms.set(
                .collector, problem.map { Alarm(.collector, $0, remedy: "delete it: selvage delete port") })
        } while await Beat.next(.seconds(1))
    }

    /// The `keep` of the ports whose interfaces are gone, by interface.
    private func missing(_ ports: [Port]) -> [String: UInt32] {
        let links = ports.contains { $0.keep == 0 } ? try? RouteNetlink().links() : nil
        let unmarked = Set(
            (links ?? []).filter { $0.alias != PortCollector.alias && Veth(named: $0.name) == nil }.map(\.name))
        var found: [String: UInt32] = [:]
        for port in ports {
            guard let interface = port.interface(on: context.name) else { continue }
            if !Veth.isPresent(interface) || port.keep == 0 && unmarked.contains(interface) {
                found[interface] = port.keep
            }
        }
        return found
    }

    private func collect(_ interface: String) async throws {
        let place = HostInterface(host: context.name, interface: interface)
        let outcome = await context.replica.write(from: .confirmed) { draft in
            draft.edit { missing($0.base.port(at: place).map { [$0] } ?? []).isEmpty ? nil : $0.release(place) }
        }
        // After an unknown outcome the next round finds the port again, or doesn't.
        guard let port = try outcome.get().result else { return }
        await context.hostThread.run { if !Veth.isPresent(interface) { Veth(named: interface)?.remove() } }
        context.say("released \(port.path): its interface \(interface) is gone")
    }
}
