// SPDX-License-Identifier: Apache-2.0
import Consensus
import Endpoints
import Store

/// Takes back the changes that nobody confirms. Every node counts from the moment when it learns of one, so neither a new
/// leader nor a wrong clock changes the time.
final class TrialService: NodeService {
    private let context: NodeContext
    private let node: any ReplicatedNode
    private let news = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))

    private static let retryPause = Duration.seconds(2)

    init(_ context: NodeContext, _ node: any ReplicatedNode) {
        self.context = context
        self.node = node
    }

    func handle(_ event: NodeEvent) { if case .clusterChanged = event { news.continuation.yield() } }

    func run() async {
        news.continuation.yield()
        for await _ in news.stream {
            var due: [UInt64: ContinuousClock.Instant] = [:]
            var alarms: [UInt64: Alarm] = [:]
            while case let trials = context.replica.withState({ $0.trials }), !trials.isEmpty {
                let leads = context.replica.agreement.leader == context.replica.id
                due = Dictionary(uniqueKeysWithValues: trials.map { ($0, due[$0] ?? .now + .seconds($1.seconds)) })
                alarms = alarms.filter { leads && trials[$0.key] != nil }
                // Latest first: it may have changed the same objects.
                for (revision, trial) in trials.sorted(by: { $0.key > $1.key })
                where leads && due[revision] ?? .now <= .now {
                    let began = ContinuousClock.now
                    alarms[revision] = await takeBack(revision, trial)
                    due[revision] = .now + min(.seconds(30), max(Self.retryPause, (.now - began) * 50))
                }
                context.alarms.set(.trial, Array(alarms.values))
                guard await Beat.next(.milliseconds(200)) else { return }
            }
            context.alarms.set(.trial, [])
        }
    }

    private func takeBack(_ revision: UInt64, _ trial: Trial) async -> Alarm? {
        do {
            try await node.takeBack(revision, trial)
            return nil
        } catch {
            return Alarm(
                .trial, about: "\(revision)",
                "revision \(revision) wasn't confirmed, and can't be taken back: \(APIError(error).detail)",
                remedy: "undo the later changes, or keep it: selvage confirm \(revision)")
        }
    }
}
