// SPDX-License-Identifier: Apache-2.0
import Store

/// Keeps an alarm raised while a secret that a removed node knew is still in use. The alarms follow from the cluster's
/// state, so all nodes have them, after a restart too.
final class RemovalWatch: NodeService {
    private let context: NodeContext
    private let changes = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
    /// The pause after a search, so that a series of changes causes few.
    private static let pause = Duration.milliseconds(200)

    init(_ context: NodeContext) { self.context = context }

    func handle(_ event: NodeEvent) {
        switch event {
        case .clusterChanged, .topologyChanged: changes.continuation.yield()
        default: break
        }
    }

    func run() async {
        changes.continuation.yield()
        for await _ in changes.stream {
            search()
            try? await Task.sleep(for: Self.pause)
        }
    }

    private func search() {
        guard context.replica.withState({ !$0.removed.isEmpty }) else { return }
        let secrets = NodeSecrets(context.replica.state)
        context.alarms.set(.removedAuthority, secrets.authorityAlarm)
        context.alarms.set(.removedPasswords, secrets.passwordAlarm)
    }
}
