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
        let living = hosts.subtracting(context.agent.reach().dead).sorted()
        var found = ForwardingPorts()
        for (host, status) in zip(living, await living.concurrentMap { await status(of: $0) }) {
            if status == nil { found.silent.append(host) }
            for binding in status?.ports ?? [] where binding.isBound && binding.state == nil {
                found.hosts[binding.port, default: []].append(host)
            }
        }
        return found
    }

    func compared(problem: String) async {
        openStack.compared(problem: problem)
        _ = await context.askOthers(replica.state.nodes.keys, .compared, Array(problem.utf8.prefix(1024)))
    }
}
