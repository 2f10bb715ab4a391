// SPDX-License-Identifier: Apache-2.0
import Answers
import Consensus
import Endpoints
import Fields
import Machines
import Testing
import Topology
import Wire

@testable import KubernetesLifecycle
@testable import Store

struct LifecycleTests {
    private let node = KubernetesNode([
        "metadata": ["name": "n1", "uid": "u"],
        "status": ["addresses": [["type": "InternalIP", "address": "192.0.2.1"]]],
    ])

    /// Each word is a member: c for control plane, w for worker, d for a deleted Node, x for none. Voters are capitals; - is down,
    /// and ! is cordoned.
    @Test(
        arguments: [
            ("C w c", .promote("2")), ("C w c-", nil), ("C C C- w-", nil), ("C C C C C- c", nil),
            ("W W w", .promote("2")),
            ("W W W w", nil), ("W C", .demote("0")), ("W c-", nil), ("W W C-", nil), ("C d", nil),
            ("C d-", .remove("1")),
            ("C x-", nil), ("D D", nil),
            ("C! C", .demote("0")), ("c! C", nil), ("c! C!", nil), ("C! c", .promote("1")), ("C! C-", nil), ("C!", nil),
            ("C! C C", nil),
        ] as [(String, MembershipPlan.Step?)])
    func membersFollowNodes(words: String, step: MembershipPlan.Step?) {
        let members = words.split(separator: " ").enumerated().map { index, word in
            MembershipPlan.Member(
                name: "\(index)",
                node: ["c": .controlPlane, "w": .worker, "d": .deleted][word.prefix(1).lowercased(), default: .none],
                isCordoned: word.contains("!"), isVoter: word.contains(where: \.isUppercase),
                silenceSeconds: word.hasSuffix("-") ? 3600 : 0)
        }
        #expect(MembershipPlan.nextStep(for: members) == step)
    }

    @Test func onlyTheControlPlaneBootstrapsAndNeverTwice() {
        var other = node
        #expect(node.bootstrapObstacle(among: [node, other]) == nil)
        other.isControlPlane = true
        #expect(node.bootstrapObstacle(among: [node, other]) != nil)
        #expect(other.bootstrapObstacle(among: [node, other]) == nil)
        other.cluster = "1"
        #expect(other.bootstrapObstacle(among: [node, other]) != nil)
    }

    @Test func aTokenAdmitsOnlyItsOwnNode() throws {
        let status: Value = [
            "authenticated": true, "audiences": ["selvage"],
            "user": [
                "username": "system:serviceaccount:net:selvage",
                "extra": [
                    "authentication.kubernetes.io/node-name": ["n1"], "authentication.kubernetes.io/node-uid": ["u"],
                ],
            ],
        ]
        #expect(try PodAdmission.boundNode(in: ["status": status], namespace: "net") == ("n1", "u"))
        let flaws: [Value] = [
            ["authenticated": .null], ["audiences": ["api"]],
            ["user": ["username": "system:serviceaccount:default:selvage"]], ["user": ["extra": .null]],
        ]
        for flaw in flaws {
            #expect(throws: APIError.self) {
                try PodAdmission.boundNode(in: ["status": status.merging(flaw)], namespace: "net")
            }
        }
        let request = JoinRequest(
            token: "", secret: "", node: "", name: "n1", peerAddress: "192.0.2.1:1", apiAddress: "192.0.2.1:2",
            tunnelAddress: "192.0.2.1",
            version: "", certificateRequest: "")
        try PodAdmission.check(request, from: node, uid: "u")
        #expect(throws: APIError.self) { try PodAdmission.check(request, from: node, uid: "earlier") }
        var wrong = Array(repeating: request, count: 4)
        (wrong[0].name, wrong[1].peerAddress, wrong[2].apiAddress, wrong[3].tunnelAddress) = (
            "n2", "192.0.2.2:1", "n2:2", "192.0.2.2"
        )
        for request in wrong {
            #expect(throws: APIError.self) { try PodAdmission.check(request, from: node, uid: "u") }
        }
    }

    @Test func aRollbackRestartsTheWaitForFinishingAnUpgrade() {
        var (state, info) = (ClusterState(), ClusterInfo(cluster: "1"))
        state.format = Transaction.format - 1
        func since(at now: Int64, format: UInt8 = Transaction.format) -> Int64? {
            state.nodes[NodeID(1)] = NodeRecord(
                id: NodeID(1), name: "n1", role: .voter, peerAddress: "", apiAddress: "", version: "", format: format)
            info = ClusterInfo(info.configMap)
            info.update(from: state, nodes: [], now: now)
            return info.upgradableSince
        }
        #expect(
            [since(at: 1), since(at: 2), since(at: 3, format: Transaction.format - 1), since(at: 4)] == [1, 1, nil, 4])
    }

    @Test func valuesKeepAnOperatorsSettingsAndThePodNetwork() throws {
        var topology = Topology()
        func apply(_ json: Value, services: String) throws -> (changes: Int, problems: [String]) {
            var edit = TopologyEdit(topology)
            let problems = try ChartValues(["data": ["values.json": json]]).apply(
                to: &edit, serviceNetworks: [services])
            topology = edit.topology
            return (edit.changed.count, problems.map(\.object))
        }
        let router = DevicePath(tenant: "kubernetes", name: "gw")
        _ = try apply(#"{"podNetworks":["10.244.0.0/16"]}"#, services: "10.96.0.0/16")
        #expect(topology.routers[router]?.reach.isEmpty == true)
        topology.routers[router]?.routes.append(Route(destination: .all(.ipv6), nextHop: .blackhole))
        #expect(try apply(#"{"podNetworks":["10.244.0.0/16"]}"#, services: "10.96.0.0/16") == (0, []))
        #expect(
            try apply(#"{"podNetworks":["10.1.0.0/16"],"reach":["192.0.2.0/24"]}"#, services: "10.97.0.0/16") == (
                2, ["podNetworks"]
            ))
        #expect(topology.routers[router]?.routes.map(\.destination.description) == ["::/0", "10.97.0.0/16"])
        #expect(topology.routers[router]?.reach.map(\.network.description) == ["192.0.2.0/24"])
    }

    @Test func theDetectedMTUCountsOnlyForANewCluster() throws {
        var topology = Topology()
        topology.zones["default"] = TunnelZone(name: "default")
        func mtu(_ values: String, detected: Int) throws -> Int? {
            var edit = TopologyEdit(topology)
            let json = Value.string(#"{"podNetworks":["10.244.0.0/16"]\#(values)}"#)
            _ = try ChartValues(["data": ["values.json": json]]).apply(
                to: &edit, serviceNetworks: ["10.96.0.0/16"], underlayMTU: detected)
            topology = edit.topology
            return topology.zones["default"]?.underlayMTU
        }
        #expect(try mtu("", detected: 1450) == 1450)
        #expect(try mtu("", detected: 9000) == 1450)
        #expect(try mtu(#","mtu":1400"#, detected: 9000) == 1400)
    }

    @Test func valuesRestrictWorkersAndRouteNetworks() throws {
        let json: Value = #"{"podNetworks":["10.244.0.0/16"],"restrictWorkers":true,"routedNetworks":["10.9.0.0/16"]}"#
        var edit = TopologyEdit(Topology())
        let problems = try ChartValues(["data": ["values.json": json]]).apply(
            to: &edit, serviceNetworks: ["10.96.0.0/16"])
        let settings = try #require(edit.topology.kubernetesCluster(of: "kubernetes")).settings
        #expect(problems.isEmpty && settings.hasDedicatedHosts && settings.restrictsLearners)
        #expect(settings.routedNetworks.map(\.description) == ["10.9.0.0/16"])
    }
}
