// SPDX-License-Identifier: Apache-2.0
import API
import Agent
import Answers
import Linux
import Neutron
import OpenStack
import Store

extension NodeResponder: OpenStackNode {
    func forwardingPorts(on hosts: Set<String>) async -> ForwardingPorts {
        let living = hosts.subtracting(agent.reach().dead).sorted()
        var found = ForwardingPorts()
        found.silent = hosts.filter(agent.isSuspected(host:)).sorted()
        for (host, status) in zip(living, await living.concurrentMap { await status(of: $0) }) {
            guard let status else {
                found.silent.append(host)
                continue
            }
            let working = status.ports.filter { $0.isBound && $0.state == nil }.map(\.port)
            // Nova pauses an evacuated instance until its port is active, so that can't wait for the first frame.
            for port in working + status.awaited { found.hosts[port, default: []].append(host) }
        }
        return found
    }

    func compared(problem: String) async {
        openStack.compared(problem: problem)
        _ = await rpc.callAll(
            replica.state.nodes.keys, PeerCalls.neutronCompared,
            String(decoding: problem.utf8.prefix(1024), as: UTF8.self))
    }
}
