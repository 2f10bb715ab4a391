// SPDX-License-Identifier: Apache-2.0
import Lab
import Manifest
import Topology
import Wire

/// Prints tables and the status of a lab.
enum LabPrinter {
    static func headline(_ status: LabStatus) {
        let kinds = Set(status.hosts.compactMap(\.datapath)).sorted().joined(separator: " and ")
        print(
            """
            Lab \(status.name) is up: \(count(status.hosts.count, "host")), \
            \(count(status.machines.count, "workload")), \(kinds) datapath.
            """
        )
        for host in status.hosts {
            for problem in host.problems { print("  \(host.name): \(problem)") }
        }
    }

    private static func count(_ number: Int, _ noun: String) -> String { "\(number) \(noun)\(number == 1 ? "" : "s")" }

    static func status(_ status: LabStatus) {
        print(lines: "lab \(status.name), \(status.manifest)\n")
        table(
            ["HOST", "ADDRESS", "NODE", "CLUSTER", "REVISION", "REACHES", "PROBLEMS"],
            status.hosts.map {
                [
                    $0.name, $0.address, $0.datapath ?? "down", $0.role ?? "-", $0.revision.map(String.init) ?? "-",
                    $0.group?.joined(separator: ",") ?? "all",
                    $0.problems.isEmpty ? "none" : $0.problems.joined(separator: "; "),
                ]
            })
        for cut in status.cuts ?? [] { print("cut: \(cut)") }
        print("")
        table(
            ["WORKLOAD", "HOST", "MAC", "ADDRESSES"],
            status.machines.map { [$0.port, $0.host, $0.mac, $0.addresses.joined(separator: ", ")] })
    }

    /// Runs the manifest's expectations and prints the results. Returns true if all are met.
    static func check(_ lab: Lab) throws -> Bool {
        guard case .check(let results) = try lab.ask(.check) else { return false }
        print("")
        if results.isEmpty {
            print("0 of 0 as expected. To check connectivity, add lab.expect to the manifest.")
            return true
        }
        table(
            ["  FROM", "TO", "PROBE", "RESULT", "RTT", ""],
            results.map { result in
                [
                    (result.isRight ? "  " : "! ") + result.from, result.to, result.probe,
                    result.reached ? "reached" : "blocked",
                    result.milliseconds.map { format($0) + " ms" } ?? "",
                    result.isRight
                        ? (result.expected ? result.note : "as expected")
                        : (result.expected ? "but must be reached" : "but must be blocked")
                            + (result.note.isEmpty ? "" : ": \(result.note)"),
                ]
            })
        let right = results.filter(\.isRight).count
        print(lines: "\n\(right) of \(results.count) as expected.")
        let wrong = results.filter { !$0.isRight }
        if !wrong.isEmpty { print(lines: "\nTo find out why, trace the packets:") }
        for result in wrong {
            if let packet = result.packet { print("  selvage trace \(result.from) '\(packet)'") }
        }
        return right == results.count
    }

    private static func format(_ milliseconds: Double) -> String {
        let hundredths = Int((milliseconds * 100).rounded())
        let fraction = hundredths % 100
        return "\(hundredths / 100).\(fraction < 10 ? "0" : "")\(fraction)"
    }

    static func hints(_ lab: Lab) {
        guard let plan = try? lab.manifest().lab, let first = plan.machines.keys.sorted().first else { return }
        let target = plan.expectations.first { $0.from == first && $0.reaches }
        var address = ""
        if case .machine(let path)? = target?.to {
            address = plan.machines[path]?.addresses.first?.address.description ?? ""
        }
        if address.isEmpty { address = plan.machines[first]?.gateways.first?.description ?? "10.0.0.1" }
        // A single lab needs no name, unless the host has a node.
        let isOnly = !ClientOptions.hasNode && ((try? Lab.runningNames()) ?? []).count < 2
        let name = isOnly ? "" : " --lab \(lab.directory.name)"
        print(
            lines: """

                Try:  selvage console\(name)
                      selvage lab exec\(name) \(first) -- ping \(address)
                      selvage trace\(name) \(first) 'icmp to \(address)'
                      selvage flows\(name)
                      selvage lab down\(name)
                """)
    }

    static func table(_ header: [String], _ rows: [[String]]) {
        for line in Columns.lines([header] + rows, width: terminalWidth()) { print(line) }
    }
}
