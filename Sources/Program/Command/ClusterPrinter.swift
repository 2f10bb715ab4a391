// SPDX-License-Identifier: Apache-2.0
import Answers

/// Prints the cluster's status.
enum ClusterPrinter {
    static func status(_ cluster: ClusterAnswer, _ output: OutputOptions) {
        let rows: [(name: String, value: String)] = [
            ("cluster", "\(cluster.name) (\(cluster.cluster))"),
            (
                "leader",
                cluster.leader
                    ?? """
                    \
                    none\(cluster.leaderlessSeconds.map { " for \(Int($0)) s: the state on \(cluster.node) may be stale" } ?? "")
                    """
            ), ("term", "\(cluster.term)"),
            ("voters", "\(cluster.failureTolerance) more may fail\(cluster.isChanging ? ", changing" : "")"),
            (
                "log of \(cluster.node)",
                "\(cluster.firstIndex) to \(cluster.lastIndex), committed to \(cluster.commitIndex), applied to \(cluster.appliedIndex)"
            ),
            (
                "writes",
                cluster.writeP99Milliseconds.map {
                    "median \(hundredths(cluster.writeMedianMilliseconds ?? 0)) ms, p99 \(hundredths($0)) ms"
                } ?? "none yet"
            ), ("topology", "revision \(cluster.revision)"), ("state", cluster.digest),
            ("connections", "\(cluster.refusedConnections) refused, \(cluster.droppedFrames) frames dropped"),
        ]
        // A tenant gets no nodes, and no figures of them.
        guard !cluster.nodes.isEmpty || cluster.node != "hidden" else {
            for line in Columns.lines(rows.filter { ["cluster", "topology"].contains($0.name) }, least: 16) {
                print(line)
            }
            return
        }
        let upgrade = cluster.upgrade.map { [(name: "upgrade", value: $0)] } ?? []
        let workers = cluster.restrictsWorkers == true ? [(name: "learners", value: "restricted, as workers")] : []
        for line in Columns.lines(rows + workers + upgrade, least: 16) { print(line) }
        print("")
        output.table(
            ["NODE", "ROLE", "STATUS", "REPLICATION", "CERTIFICATE EXPIRES"],
            cluster.nodes.map { node in
                [
                    node.name, node.isLeader ? "leader" : node.role,
                    node.shortfall == nil ? node.status : "\(node.status), degraded",
                    node.replication ?? node.problem ?? "-", node.certificateExpires,
                ]
            })
        if !cluster.refusals.isEmpty || !cluster.alarms.isEmpty { print("") }
        for refusal in cluster.refusals { print("refusal  \(refusal)") }
        for alarm in cluster.alarms { print("ALARM    \(alarm)") }
    }

    static func hundredths(_ value: Double) -> String {
        let number = Int((value * 100).rounded())
        return "\(number / 100).\(number % 100 < 10 ? "0" : "")\(number % 100)"
    }
}
