// SPDX-License-Identifier: Apache-2.0

/// Decides how the cluster's members follow Kubernetes' Nodes, one change at a time.
enum MembershipPlan {
    struct Member {
        enum Node {
            case controlPlane, worker, deleted
            /// An operator has added this member.
            case none
        }

        var name: String
        var node: Node
        var isCordoned: Bool
        var isVoter: Bool
        var silenceSeconds: Double
    }

    enum Step: Equatable {
        case promote(String)
        case demote(String)
        case remove(String)
    }

    private static let mostVoters = 5
    private static let votersWithoutControlPlane = 3
    private static let downSeconds = 2.0
    /// Longer than a restart of the pod.
    private static let goneSeconds = 15.0

    static func nextStep(for members: [Member]) -> Step? {
        let members = members.sorted { $0.name < $1.name }
        if let gone = members.first(where: { $0.node == .deleted && $0.silenceSeconds >= goneSeconds }) {
            return .remove(gone.name)
        }
        let hasControlPlane = members.contains { $0.node == .controlPlane }
        let eligible = members.filter { $0.node == (hasControlPlane ? .controlPlane : .worker) }
        // Voters stay while they are down: each new one learns the CA's key.
        var wanted = (eligible.filter(\.isVoter) + eligible.filter { !$0.isVoter && $0.silenceSeconds < downSeconds })
            .prefix(hasControlPlane ? mostVoters : votersWithoutControlPlane)
        // A drained host is about to stop, and one of two voters is no majority.
        if wanted.count == 2, let cordoned = wanted.lastIndex(where: \.isCordoned) { wanted.remove(at: cordoned) }
        if let learner = wanted.first(where: { !$0.isVoter }) { return .promote(learner.name) }
        guard wanted.count(where: { $0.silenceSeconds < downSeconds }) > wanted.count / 2 else { return nil }
        return members.first { $0.isVoter && !wanted.map(\.name).contains($0.name) }.map { .demote($0.name) }
    }
}
