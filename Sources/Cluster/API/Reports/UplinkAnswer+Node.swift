// SPDX-License-Identifier: Apache-2.0
import Agent
import Answers
import Gateway
import Topology
import Wire

extension UplinkAnswer {
    @available(*, noasync)
    package static func all(_ agent: Agent, daemons: [String: DaemonStatus]) -> [UplinkAnswer] {
        var daemons = daemons
        let topology = agent.topology
        for binding in agent.bindings() where topology.ports[binding.port]?.uplink != nil {
            guard let problem = binding.problem else { continue }
            daemons["\(binding.port)", default: DaemonStatus(failure: problem)].problem = problem
        }
        return daemons.sorted { $0.key < $1.key }.map { port, daemon in
            let peers = daemon.peers.map { peer in
                Peer(
                    address: peer.address, system: peer.system, bothFamilies: peer.hasBothFamilies ? true : nil,
                    state: peer.state,
                    sinceMilliseconds: peer.since.map { UInt64(max(0, $0)) * 1000 }, received: peer.received,
                    accepted: peer.accepted, announced: peer.announced, liveness: peer.liveness, problem: peer.problem)
            }
            return UplinkAnswer(
                port: port, isRunning: daemon.isRunning, failures: daemon.failures,
                routes: daemon.routes ?? peers.map(\.accepted).reduce(0, +),
                announced: daemon.announced.map(\.description), withheld: daemon.withheld,
                problem: daemon.problem, peers: peers)
        }
    }
}
