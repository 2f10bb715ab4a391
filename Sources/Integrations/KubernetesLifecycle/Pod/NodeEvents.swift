// SPDX-License-Identifier: Apache-2.0
import Controllers
import Kubernetes
import KubernetesController
import Store

/// Repeats a node's alarms as warning Events of its Node, and names the leftovers of another network.
package struct NodeEvents: Reconciler {
    /// Most alarms of a start or an update end sooner.
    private static let delay = Duration.seconds(10)
    /// Kubernetes deletes an Event after an hour.
    private static let renewal = Duration.seconds(1800)
    private static let mostPerPass = 16
    /// Remedies for a packaged node, and what they mean with the chart.
    private static let remedies = [
        ("journalctl -u selvage -p warning", "kubectl logs of the Selvage pod"),
        ("systemctl restart selvage", "kubectl delete pod on the Selvage pod"),
        ("systemctl start selvage", "start the Selvage pod"),
        ("start its node with --datapath userspace", "set the Helm value datapath=userspace"),
        ("--datapath userspace", "the Helm value datapath=userspace"),
        ("the tunnel zone's mtu", "the Helm value mtu"),
    ]

    private let pod: ChartPod
    private let alarms: AlarmBoard
    private let leftovers: @Sendable () async -> [String]
    private let healthPortFailure: @Sendable () -> String?
    /// When each current problem is reported next, by its subject.
    private var due: [String: ContinuousClock.Instant] = [:]

    /// - Parameter healthPortFailure: why the node can't serve kube-proxy's health port, if it can't.
    package init(
        pod: ChartPod, alarms: AlarmBoard, leftovers: @escaping @Sendable () async -> [String],
        healthPortFailure: @escaping @Sendable () -> String?
    ) {
        (self.pod, self.alarms) = (pod, alarms)
        (self.leftovers, self.healthPortFailure) = (leftovers, healthPortFailure)
    }

    package var controller: Controller { Controller("kubernetes-events", every: .seconds(5), reconciler: self) }

    static func text(of alarm: Alarm) -> String {
        "\(alarm.kind.rawValue): \(alarm.cause). Remedy: "
            + remedies.reduce(alarm.remedy) { $0.replacing($1.0, with: $1.1) }
    }

    package mutating func reconcile(_ pass: inout Pass) async throws {
        var problems = alarms.all.map {
            (subject: "\($0.kind) \($0.subject)", reason: "SelvageAlarm", text: Self.text(of: $0))
        }
        if case let found = await leftovers(), !found.isEmpty {
            let text =
                "Another network is installed, or has left: \(found.joined(separator: ", ")). "
                + "Remedy: uninstall it, delete its files in the CNI configuration directory, and reboot the node"
            problems.insert((found.joined(), "OtherNetwork", text), at: 0)
        }
        if let failure = healthPortFailure() {
            let text =
                "Selvage doesn't reply to load balancers' health checks: \(failure). "
                + "Remedy: stop the program that has the port, such as kube-proxy"
            problems.append(("health port", "HealthPortUnavailable", text))
        }
        let now = pass.now
        due = Dictionary(problems.map { ($0.subject, due[$0.subject] ?? now + Self.delay) }, uniquingKeysWith: min)
        let reported = problems.filter { due[$0.subject, default: now] <= now }.prefix(Self.mostPerPass)
        // The leader raises one alarm for an absent API server.
        guard !reported.isEmpty, let node = try? await pod.node(pod.nodeName) else { return }
        for (subject, reason, text) in reported {
            let event = KubernetesEvent(about: Origin(.node, node.name), uid: node.uid, reason: reason, text)
            guard (try? await event.send(by: pod.client)) != nil else { return }
            due[subject] = now + Self.renewal
        }
    }
}
