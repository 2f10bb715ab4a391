// SPDX-License-Identifier: Apache-2.0
import Agent
import Answers
import Consensus
import Glibc
import HashTreeCollections
import Machines
import Netlink
import Store
import Topology

extension NodeReports {
    @available(*, noasync)
    func roles(_ status: ReplicaStatus?) -> HostRoles {
        let topology = agent.topology
        let ports = topology.ports(on: agent.host) { _ in true }.sorted { $0.path < $1.path }
        var roles = vips.roles + gateway.roles
        let carrying = agent.carryingPorts()
        for path in carrying.keys.sorted() {
            let canMove = topology.hasSuccessor(among: carrying[path] ?? [], for: agent.host)
            roles.append(.init(kind: "segment", name: "\(path)", canMove: canMove))
        }
        for range in topology.outsideRouters.flatMap(\.providerRanges) where range.host == agent.host {
            roles.append(.init(kind: "provider address", name: "\(range.network)", canMove: false))
        }
        let hasOtherHost = topology.hosts.keys.contains {
            $0 != agent.host && topology.forwards($0) && !topology.isDrained($0) && agent.canReach(host: $0)
        }
        // Without another host, no client is left that the checks could serve.
        for port in ports where port.isMonitor && hasOtherHost {
            roles.append(.init(kind: "health checks", name: "\(port.path.device)", canMove: true))
        }
        if let status, status.agreement.leader == replica.id, !status.successors(in: replica.state).isEmpty {
            roles.append(.init(kind: "leadership", name: replica.state.cluster?.name ?? "", canMove: true))
        }
        let running = Set(((try? LinkCache.links()) ?? []).filter { $0.flags & UInt32(IFF_RUNNING) != 0 }.map(\.name))
        var workloads: [String] = []
        for port in ports where port.isEnabled {
            switch port.role {
            case .workload: if port.interface.map(running.contains) == true { workloads.append("\(port.path)") }
            case .routerInterface, .sharedNIC, .vxlan:
                roles.append(.init(kind: "gateway port", name: "\(port.path)", canMove: false))
            // These are listed above, or serve only this host.
            case .uplink, .daemon, .segment, .monitor, .hostEgress, .hostAttachment, .link: break
            }
        }
        return HostRoles(
            host: agent.host, isDrained: topology.isDrained(agent.host), roles: roles, workloads: workloads)
    }
}
