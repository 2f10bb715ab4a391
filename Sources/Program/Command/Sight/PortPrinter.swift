// SPDX-License-Identifier: Apache-2.0
import Answers
import Wire

extension OutputOptions {
    func details(_ port: PortAnswer) {
        if let groups = port.defaultGroups {
            print("security: \(groups.joined(separator: ", ")) (default of the bridge)")
        }
        print("state: \(port.state)")
        if let problem = port.problem { print("problem: \(problem)") }
        for lease in port.leases { print("lease: \(lease.address), \(Int(lease.leftSeconds)) s left") }
        if !port.names.isEmpty { print("names: \(port.names.joined(separator: ", "))") }
        if !port.counts.isEmpty {
            print("")
            table(
                ["TRAFFIC", "PACKETS", "BYTES", "REASON"],
                port.counts.map { count in
                    let words =
                        count.reason == nil
                        ? count.direction : count.direction == "sent" ? "sent, dropped" : "dropped here"
                    return [
                        words, "\(count.amount.packets)", "\(count.amount.bytes)", count.rule ?? count.reason ?? "",
                    ]
                })
        }
        if !port.connections.isEmpty {
            print("")
            table(
                ["CONNECTION", "STATE", "IDLE", "AGE"],
                port.connections.map {
                    [$0.connection, $0.state, "\(Int($0.idleSeconds)) s", "\(Int($0.ageSeconds)) s"]
                })
        }
        noteSilent(port.silent)
    }
}
