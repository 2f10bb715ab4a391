// SPDX-License-Identifier: Apache-2.0
import API
import Agent
import Datapath
import Endpoints
import Linux
import Machines
import Store
import Topology

/// Moves a port to this host when its machine sends the first frame at the port's `next` interface.
final class ArrivalService: NodeService {
    private let context: NodeContext
    private let news = AsyncStream<Void>.makeStream(bufferingPolicy: .bufferingNewest(1))

    init(_ context: NodeContext) { self.context = context }

    func handle(_ event: NodeEvent) { if case .machineSeen = event { news.continuation.yield() } }

    func run() async {
        // Flows carry the later frames, so an arrival is remembered until it is stored.
        var arrived: [PortPath: HostInterface] = [:]
        for await _ in news.stream {
            for path in context.agent.machines.takeArrivals() {
                arrived[path] = context.replica.state.topology.ports[path]?.next
            }
            for (path, place) in arrived {
                do {
                    try await move(path, to: place)
                    arrived[path] = nil
                } catch {
                    if !(error is StoreRefusal) { DroppedErrors.note("a port doesn't follow its machine", error) }
                    try? await Task.sleep(for: .milliseconds(200))
                    news.continuation.yield()
                }
            }
        }
    }

    private func move(_ path: PortPath, to place: HostInterface) async throws {
        let outcome = await context.replica.write(from: .local) { draft in
            guard var port = draft.old(.port(path))?.as(Port.self), port.next == place, place.host == context.name
            else { return false }
            port.advance()
            draft.put(TopologyObject(port))
            return true
        }
        // Repeating a move whose outcome is unknown does no harm: a port that has moved has no `next`.
        let hasMoved = try outcome.get().result
        if hasMoved { context.say("\(path) moved here with its machine") }
    }
}
