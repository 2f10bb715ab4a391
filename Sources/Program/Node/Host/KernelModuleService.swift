// SPDX-License-Identifier: Apache-2.0
import Agent
import Controllers
import Datapath
import Linux
import Log
import Netlink
import Store
import Topology

/// Reports missing kernel modules, and restarts a node with `--datapath auto` whose kernel can't serve a new tunnel zone.
struct KernelModuleService: NodeService {
    let agent: Agent
    let alarms: AlarmBoard
    let choice: NodeConfiguration.DatapathChoice
    /// The missing modules because of which `auto` chose the userspace datapath.
    let causesOfFallback: [KernelModule]
    let restart: @Sendable () -> Void

    /// A probe waits for `modprobe`.
    private static let probeSeconds: Int64 = 30

    func start() {
        if !causesOfFallback.isEmpty {
            alarms.raise(
                Self.alarm(
                    about: "tunnels", causesOfFallback, "so the node uses the slower userspace datapath",
                    then: " and restart the node, or keep this datapath with --datapath userspace"))
        }
        if case let missing = agent.datapath.missingTrackerModules, !missing.isEmpty {
            alarms.raise(
                Self.alarm(
                    about: "conntrack", missing, "so all tracked connections take the slow path",
                    then: " and restart the node, or start it with --datapath userspace"))
        }
    }

    var controllers: [Controller] {
        guard agent.datapath.kind == .kernel else { return [] }
        return [Controller("kernel modules", on: [.tunnelsChanged]) { pass in await checkTunnels(&pass) }]
    }

    private func checkTunnels(_ pass: inout Pass) async {
        let found = await Blocking.run(seconds: Self.probeSeconds) {
            agent.topology.tunnelModules(of: agent.host).filter { $0.isMissing() }
        }
        pass.period = found?.isEmpty == true ? nil : .seconds(5)
        guard let missing = found else { return }
        if missing.isEmpty { return alarms.clear(.datapath, about: "tunnels") }
        alarms.raise(
            Self.alarm(
                about: "tunnels", missing, "so this host's tunnels don't work",
                then: ", or start the node with --datapath userspace"))
        if choice == .auto {
            Log.datapath.warning("restarting, to switch to the userspace datapath")
            restart()
        }
    }

    private static func alarm(about subject: String, _ missing: [KernelModule], _ effect: String, then step: String)
        -> Alarm
    {
        let names = missing.map(\.rawValue)
        return Alarm(
            .datapath, about: subject, "the kernel can't load \(names.joined(separator: " and ")), \(effect)",
            remedy: "run modprobe -a \(names.joined(separator: " "))\(step)")
    }
}

extension Topology {
    /// The modules that the kernel datapath needs for a host's tunnels, apart from IPsec. Empty if the host is unknown.
    func tunnelModules(of host: String) -> [KernelModule] {
        let carriers = Set((hosts[host]?.tunnelAddresses ?? [:]).keys.flatMap { zones[$0]?.carriers ?? [] })
        var modules: [KernelModule] = []
        if carriers.contains(.vxlan) || carriers.contains(.esp) { modules.append(.vxlan) }
        if carriers.contains(.gre) { modules.append(.gre) }
        if carriers.contains(.vxlan) || carriers.contains(.gre) { modules.append(.flower) }
        return modules
    }
}
