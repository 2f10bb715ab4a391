// SPDX-License-Identifier: Apache-2.0
import Agent
import FlowTables
import Gateway
import HashTreeCollections
import Store
import Topology
import Wire

extension Agent {
    private static let maxNamedFrontends = 12

    /// Alarms about frontends that conflict, or have no server for new connections.
    ///
    /// - Parameter stored: the topology without this host's entry addresses.
    func frontendAlarms(_ stored: Topology) -> [Alarm] {
        let (inForce, downPorts) = (topology, downPorts)
        let failures = Failures(
            hosts: hostsWarrantingAlarms(), addresses: addresses(of: downPorts)
        )
        // Each cause, with the names of the frontends that it affects. Subjects begin with the tenant that may see them.
        var unserved: [Alarm: Set<String>] = [:]
        for frontend in stored.routers.values.flatMap(\.frontends) + stored.vips.values.flatMap(\.frontends)
        where stored.routers[frontend.device]?.isEnabled == true {
            if let workload = frontend.workload, downPorts.contains(where: { $0.path == workload }) {
                let alarm = Alarm(
                    .pool, about: "\(workload)", "no server: port \(workload) is down",
                    remedy: "start the workload; see selvage describe port \(workload)")
                unserved[alarm, default: []].insert(frontend.name)
            }
            for pool in frontend.pools.compactMap({ inForce.pools[$0] }) {
                // A Service that is scaled to zero, or on its way there.
                if frontend.origin != nil, pool.members.allSatisfy({ $0.state != .up }) { continue }
                guard let (cause, remedy, hosts) = shortfall(of: pool, for: frontend, failures) else { continue }
                let alarm = Alarm(
                    .pool, about: "\(pool.path)", "no member: in pool \(pool.path), \(cause)",
                    remedy: "\(remedy); see selvage member \(pool.path)", downHosts: hosts)
                unserved[alarm, default: []].insert(frontend.name)
            }
        }
        var alarms = AlarmBoard.kept(of: unserved.keys).map { alarm in
            let names = unserved[alarm] ?? []
            var alarm = alarm
            let sorted = names.sorted()
            alarm.cause = "\(sorted[0]) has \(alarm.cause)"
            if names.count > 1 {
                let others = sorted.dropFirst().prefix(Self.maxNamedFrontends)
                let more = names.count - 1 - others.count
                alarm.cause += " (also \(others.joined(separator: ", "))\(more > 0 ? " and \(more) more" : ""))"
            }
            return alarm
        }
        if unserved.count > alarms.count {
            alarms.append(
                Alarm(
                    .pool, about: "more", "\(unserved.count - alarms.count) more pools and workloads serve no frontend",
                    remedy: "see selvage get vips"))
        }
        // Their subjects don't begin with a tenant, so the board's limit would count each as a tenant of its own.
        let conflicts = Set(stored.frontendConflicts().map { $0.description() }).sorted().prefix(AlarmBoard.mostOfKind)
        return alarms + fullPoolAlarms(inForce)
            + conflicts.map { Alarm(.pool, about: $0, $0, remedy: FrontendConflict.remedy) }
    }

    private struct Failures {
        var hosts: Set<String>
        /// Those of the ports that are down, in any tenant.
        var addresses: Set<IPAddress>
    }

    private func fullPoolAlarms(_ topology: Topology) -> [Alarm] {
        let pools = Array(topology.pools.selecting.values)
        let counts = Dictionary(
            pools.map { ($0.path.tenant, $0.members.count { $0.selected != nil }) }, uniquingKeysWith: +)
        let full =
            pools.filter { $0.members.count >= Pool.membersPerPool }.map { ("pool \($0.path)", Pool.membersPerPool) }
            + counts.filter { $1 >= Pool.selectedPerTenant }.map { ("tenant \($0)", $1) }
        return full.map { name, limit in
            Alarm(
                .pool, about: name,
                "\(name) has reached its limit of \(limit) pool members, so further workloads get no connections",
                remedy: "select fewer workloads")
        }
    }

    /// `nil` if a member takes new connections.
    private func shortfall(of pool: Pool, for frontend: Frontend, _ failures: Failures) -> (
        cause: String, remedy: String, downHosts: [String]
    )? {
        let (family, router) = (frontend.address?.family, frontend.device)
        let members = pool.members.filter { family ?? $0.address.family == $0.address.family }
        if members.isEmpty {
            return (
                family.map { "there is no IPv\($0.rawValue) member" } ?? "there is no member",
                "add one, or check that the selected workloads have an address or a DHCP lease", []
            )
        }
        let configured = members.filter { $0.state == .up && $0.weight > 0 }
        if configured.isEmpty { return ("all members are draining, set down or have weight 0", "enable a member", []) }
        let running = configured.filter {
            !failures.addresses.contains($0.address) || downPort(of: $0, behind: router) == nil
        }
        if running.isEmpty { return ("the ports of all members are down", "start a workload", []) }
        if running.contains(where: { works($0, in: pool, behind: router, lost: failures.hosts) }) { return nil }
        let hosts = running.map { host(of: $0, behind: router, among: failures.hosts) }
        if hosts.contains(nil) { return ("health checks fail", "start a server", []) }
        let names = Set(hosts.compactMap(\.self)).sorted()
        return ("all members are on unreachable hosts (\(names.joined(separator: ", ")))", "bring a host back", names)
    }
}
