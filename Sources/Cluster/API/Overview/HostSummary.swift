// SPDX-License-Identifier: Apache-2.0
import Agent
import Answers
import Store
import Topology
import Wire

/// Something that is wrong, and what mends it.
struct Trouble: Codable, Sendable {
    /// The hosts that report it.
    var hosts: [String]
    /// The tenant that may learn of it.
    var tenant: String?
    var port: String?
    var cause: String
    var remedy: String?
    /// Whether it is only a risk, which an operator may have chosen.
    var isWarning = false
}

/// A host's state, at a size that doesn't grow with its working ports.
struct HostSummary: Codable, Sendable {
    var datapath: String
    var ports: Int
    var troubles: [Trouble]
    /// Ports whose interface is missing or has no link.
    var down: [String]
    var tunnels: [TunnelAnswer]
    var uplinks: [UplinkAnswer]

    /// With so many in ``down``, the list may lack some.
    static let mostDown = 1000
    private static let mostUnboundOfTenant = 3
}

extension Questions {
    static let summary = NodeQuestion(
        "summary", "", by: .members, on: .status,
        gather: { (status: try? await $0.replica.status(), daemons: await $0.daemons()) },
        answer: {
            HostSummary(
                StatusAnswer($0, $1.status), TunnelAnswer.all($0), UplinkAnswer.all($0.agent, daemons: $1.daemons))
        })
}

extension HostSummary {
    init(_ status: StatusAnswer, _ tunnels: [TunnelAnswer], _ uplinks: [UplinkAnswer]) {
        let down = status.ports.lazy.filter { !$0.isBound || $0.state.flatMap(BindingState.init) == .linkDown }
        self.init(
            datapath: status.datapath,
            ports: status.ports.count { PortPath($0.port).map { !$0.isMonitor && !$0.isOutside } ?? false },
            troubles: Self.troubles(in: status) + Self.unbound(in: status),
            down: Array(down.prefix(Self.mostDown).map(\.port)), tunnels: tunnels, uplinks: uplinks)
    }

    private static func troubles(in status: StatusAnswer) -> [Trouble] {
        let hosts = [status.host]
        let alarms = status.alarms
        var found = alarms.map { alarm in
            let tenant = Alarm.Kind(rawValue: alarm.kind)?.tenant(of: alarm.subject)
            return Trouble(hosts: hosts, tenant: tenant, cause: alarm.cause, remedy: alarm.remedy)
        }
        found += status.problemsWithoutAlarm.map {
            Trouble(hosts: hosts, cause: $0, remedy: "run selvage doctor on that host for details")
        }
        found += (status.warnings ?? []).map { Trouble(hosts: hosts, cause: $0, isWarning: true) }
        return found
    }

    private static func unbound(in status: StatusAnswer) -> [Trouble] {
        let byTenant = Dictionary(grouping: status.ports.filter { !$0.isBound }) {
            String($0.port.prefix { $0 != "/" })
        }
        return byTenant.sorted { $0.key < $1.key }.flatMap { tenant, ports in
            let areMany = ports.count > mostUnboundOfTenant
            return ports.prefix(areMany ? 1 : ports.count).map {
                Trouble(
                    hosts: [status.host], tenant: tenant, port: $0.port,
                    cause: ReleasedText.unboundPort(
                        summary: "\($0.port) \(areMany ? "and \(ports.count - 1) more ports are" : "is") not bound",
                        reason: $0.problem ?? "no interface"),
                    remedy: "start its workload, or: selvage unbind \($0.port)")
            }
        }
    }
}
