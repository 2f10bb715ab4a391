// SPDX-License-Identifier: Apache-2.0
import API
import Answers
import Consensus
import Controllers
import Endpoints
import Founding
import HostSide
import HostStack
import KubernetesLifecycle
import Linux
import Machines
import Netlink
import Store
import Synchronization
import TLS
import Topology
import Wire

/// The controllers of a node that runs as a pod of the Helm chart. Other nodes have none of them.
struct ChartPodService: NodeService {
    /// Cloud load balancers check kube-proxy at this port.
    private static let nodeHealthPort: UInt16 = 10256

    private(set) var controllers: [Controller] = []
    private var healthServer: HealthPortServer?

    init(_ node: NodeResponder, runtime: ControllerRuntime) throws {
        guard let pod = node.admission?.pod else { return }
        let status = try PodStatus(pod: pod, replica: node.replica, runtime: runtime, cluster: node.identity.cluster) {
            guard await node.applier.wait(for: node.replica.state.topology.revision, seconds: 2) else { return false }
            return await node.host.catchUp(seconds: 2) && node.host.hasSucceeded
        } isAttached: {
            guard let bridge = node.replica.state.topology.kubernetesCluster(of: ChartPod.tenant)?.bridge,
                let (plan, outcome) = node.host.lastRound
            else { return false }
            return plan.isAttached(to: bridge) && outcome.failures[HostLeg(bridge).boundInterface] == nil
        } recover: { lost in
            let caller = Caller(.kubernetes(tenant: ChartPod.tenant), role: .operator)
            _ = try await node.recover(without: [lost], force: true, by: caller)
        }
        let server = try HealthPortServer()
        healthServer = server
        let reply = Mutex(NodeHealth())
        let health = Controller("node-health", every: .seconds(1), thread: node.hostThread) { _ in
            let topology = node.replica.state.topology
            let pods = topology.kubernetesCluster(of: ChartPod.tenant).flatMap { topology.bridges[$0.bridge] }
            let current = reply.withLock {
                $0.update(
                    isReady: status.isReady, families: pods?.networks.map(\.family) ?? [],
                    revisions: (node.applier.applied, topology.revision), now: wallSeconds())
                return $0
            }
            server.set([Self.nodeHealthPort: .node(current)])
        }
        let events = NodeEvents(pod: pod, alarms: node.replica.alarms) {
            (try? await node.hostThread.run { try OtherNetwork.leftovers() }) ?? []
        } healthPortFailure: {
            server.failure(at: Self.nodeHealthPort).map { "TCP port \(Self.nodeHealthPort): \($0)" }
        }
        controllers =
            status.controllers + [
                events.controller, health,
                LifecycleController(pod: pod, node: node, runtime: runtime).controller(on: [.clusterChanged]),
            ]
    }

    func stop() { healthServer?.close() }
}

extension NodeResponder: ClusterAdministration {
    /// The silence after which a member's Node may join with an empty disk.
    private static let reimagedSeconds = 5.0

    /// Exchanges a pod's service account token for a join token, which never leaves this node.
    func admit(_ request: JoinRequest, token: [UInt8], _ admission: PodAdmission) async throws -> JoinRequest {
        try await admission.check(request, token: token)
        try await replica.barrier()
        guard try certificates.signer(replica.state) != nil else { throw Certificates.noKey }
        let (id, caller) = (NodeID(UInt64(request.node, radix: 16) ?? 0), LifecycleController.caller)
        if let other = replica.state.nodes[id], other.name != request.name {
            throw StoreRefusal.refused("\(request.name) has the ID of node \(other.name)", "empty its data directory")
        }
        if let former = replica.state.node(named: request.name), former.id != id {
            guard await leaderKnowledge()?[former.id.description]?.silenceSeconds ?? 0 >= Self.reimagedSeconds else {
                throw StoreRefusal.refused(
                    "a member named \(request.name) is still running", "stop it, or give each Node its own name")
            }
            try await remove(request.name, force: false, by: caller)
        }
        let made = try await makeToken(TokenRequest(seconds: 60, role: "learner"), by: caller)
        var admitted = request
        (admitted.token, admitted.secret) = (
            made.id, hexadecimal(made.token.flatMap { Founding.Token($0) }?.secret ?? [])
        )
        return admitted
    }

    func underlayMTU() async throws -> Int? {
        guard let own = identity.tunnelAddress.flatMap({ IPAddress($0) }) else { return nil }
        return try await hostThread.run { try RouteNetlink().nicMTU(of: own) }
    }

    func isAuthorityKept(without name: String) async -> Bool {
        guard let active = replica.state.activeAuthority, let node = replica.state.node(named: name) else {
            return false
        }
        return await isKeyKept(active, without: node.id)
    }

    func replaceExposedAuthority(by caller: Caller) async throws {
        guard replica.state.authorities.count == 1, NodeSecrets(replica.state).authorityAlarm != nil else { return }
        // Users of client certificates get the usual time to renew them.
        try await rotateAuthority(days: replica.state.clients.isEmpty ? 0 : nil, by: caller)
    }
}
