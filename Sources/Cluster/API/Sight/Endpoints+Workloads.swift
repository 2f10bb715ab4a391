// SPDX-License-Identifier: Apache-2.0
import Answers
import Endpoints
import Fields
import Store
import Topology

extension MapEndpoints {
    var workloads: Endpoint {
        let parameters: [Endpoint.Parameter] = [
            .tenant, .query("device", .string(), "Only workloads on this bridge, `tenant/bridge`."),
            .query("host", .string(), "Only workloads on this host."),
            .query("group", .string(), "The members of security groups with this name, including L2 gateway ports."),
            .query("fresh", .boolean, "Wait for the hosts' current port states. Default: up to ten seconds old."),
        ]
        return list("workloads", "VMs and containers, with host, state, addresses and security groups.", parameters) {
            call, state, facts in
            let topology = state.topology
            let (tenant, device) = (try call.tenant, call.query["device"])
            let (host, group) = (call.query["host"], call.query["group"])
            let ports = topology.bridges.keys.filter { $0.matches(tenant: tenant, device: device) }
                .flatMap { topology.ports.ports(of: $0) }
                .filter { host == nil || $0.host == host }
                .filter { port in group.map { topology.security(of: port).contains($0) } ?? port.isOfWorkload }
            let rows = ports.sorted { $0.path < $1.path }.prefix(TableEndpoints.mostRows).map {
                WorkloadAnswer(
                    $0, in: topology, state: facts.hosts.state(of: $0).rawValue, addresses: facts.addresses(of: $0))
            }
            return TableAnswer(items: rows, count: ports.count)
        }
    }
}
