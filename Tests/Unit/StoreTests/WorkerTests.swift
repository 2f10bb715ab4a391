// SPDX-License-Identifier: Apache-2.0
import Consensus
import Machines
import Manifest
import Store
import Testing
import Topology
import Wire

/// What the leader logs for the worker n2, which is granted tenant `own`.
struct WorkerTests {
    private static let worker = NodeID(2)
    private static let ports = """
            bridges:
              lan:
                subnet: 10.0.0.0/24
                ports:
                  here: { host: n2, interface: IF1 }
                  there: { host: n3, interface: IF2 }
                  vm: { host: n3, interface: IF3, uuid: 7f7e8a30-1111-4222-8333-00000000000IF }
                  free: {}
            routers: { gw: { ports: { up: { host: n2, interface: IF4, address: 198.51.100.1/24 } } } }
        """
    private var state = ClusterState()

    init() throws {
        let manifest = """
            restrictWorkers: true
            hosts: { n1: { address: 192.0.2.1 }, n2: { address: 192.0.2.2, tenants: own }, n3: { address: 192.0.2.3 } }
            tenants:
              own:
            \(Self.ports.replacing("0IF", with: "01").replacing("IF", with: "a"))
              other:
            \(Self.ports.replacing("0IF", with: "02").replacing("IF", with: "b"))
            """
        let topology = try ManifestReader.read(manifest, file: "test").topology
        let nodes = [(1, NodeRecord.Role.voter), (2, .learner), (3, .learner)].map { number, role in
            NodeRecord(
                id: NodeID(number), name: "n\(number)", role: role, peerAddress: "192.0.2.\(number):7420",
                apiAddress: "192.0.2.\(number):7421", version: "0.7.0")
        }
        try apply(
            nodes.map { .putNode($0) } + [.setFormat(Transaction.format)]
                + topology.keys.sorted().compactMap { topology[$0].map { .put($0) } })
    }

    private mutating func apply(_ operations: [Transaction.Operation]) throws {
        let command = Transaction(time: 0, operations: operations).encode()
        let applied = try state.apply(Entry(term: 1, index: state.applied.index + 1, content: .command(command)))
        try #require(applied.outcome == .done(state.topology.revision))
    }

    private func transaction(_ operations: [Transaction.Operation]) -> Transaction {
        let keys: [ObjectKey] = operations.compactMap {
            switch $0 {
            case .put(let object): object.key
            case .delete(let key, _): key
            default: nil
            }
        }
        return Transaction(
            session: .init(client: Self.worker.sessionPrefix | 1, serial: 1, floor: 1), time: 0,
            preconditions: keys.map { .revision($0, state.version(of: $0)?.modified ?? 0) }, operations: operations)
    }

    private func isLogged(_ transaction: Transaction, othersRun: Bool = true) -> Bool {
        state.refusal(of: transaction, byWorker: Self.worker) { _ in othersRun } == nil
    }

    private func may(_ operations: Transaction.Operation..., othersRun: Bool = true) -> Bool {
        isLogged(transaction(operations), othersRun: othersRun)
    }

    private func port(_ name: String, _ change: (inout Port) -> Void) throws -> Transaction.Operation {
        let path = try #require(PortPath(name))
        var port = state.topology.ports[path] ?? Port(path: path, kind: .bridge)
        change(&port)
        return .put(TopologyObject(port))
    }

    private func bind(_ port: inout Port) { port.attachment = .exterior(host: "n2", interface: "new") }

    private func start(_ port: inout Port) {
        bind(&port)
        (port.owner, port.keep, port.security) = ("cni", 60, ["web"])
    }

    @Test func `a worker changes no record but its own`() throws {
        let (own, other) = (try #require(state.nodes[Self.worker]), try #require(state.nodes[NodeID(3)]))
        #expect(may(.putNode(own), .recordKeys(own.id, ["k"]), .useKey("k")))
        #expect(may(.lease(pool: "p", blocks: 0..<4, count: 1, own.id), .release(pool: "p", [0], own.id)))
        var renamed = own
        renamed.name = "n9"
        let reserved: [Transaction.Operation] = [
            .putNode(other), .putNode(renamed), .recordKeys(other.id, ["k"]), .release(pool: "p", [0], other.id),
            .setRole(own.id, .voter), .removeNode(other.id), .deleteKey("k"), .deleteToken("t"), .endTrial(1),
            .undoes(1),
            .requireRecords(authority: "aa"), .noteIssuers(.key("k"), []), .setFormat(Transaction.format),
            .put(TopologyObject(ClusterSettings())), .delete(ClusterSettings().key, cascade: false), bridge("x"),
        ]
        for operation in reserved { #expect(!may(operation), "\(operation)") }
    }

    @Test func `a worker changes only the addresses of its own host`() throws {
        func host(_ name: String, _ change: (inout Host) -> Void) throws -> Transaction.Operation {
            var host = try #require(state.topology.hosts[name])
            change(&host)
            return .put(TopologyObject(host))
        }
        #expect(try may(host("n2") { $0.tunnelAddresses["default"] = IPAddress("192.0.2.9") }))
        #expect(try !may(host("n3") { $0.tunnelAddresses["default"] = IPAddress("192.0.2.9") }))
        #expect(try !may(host("n2") { $0.tunnelAddresses["storage"] = IPAddress("192.0.2.9") }))
        #expect(try !may(host("n2") { $0.tenants = ["*"] }))
    }

    @Test func `a worker creates and binds ports only in its tenants`() throws {
        #expect(try may(port("own/lan/new", start)) && may(port("own/lan/free", bind)))
        #expect(try !may(port("other/lan/new", start)) && !may(port("other/lan/free", bind)))
        #expect(try !may(port("own/lan/new", bind)), "a port without an owner is an operator's")
        let reserved: [(inout Port) -> Void] = [
            { $0.attachment = .exterior(host: "n3", interface: "new") }, { $0.vlan = .trunk(allowed: nil, native: 0) },
            { $0.owner = KubernetesCluster.owner }, { $0.uuid = "7f7e8a30-1111-4222-8333-000000000009" },
            { $0.next = HostInterface(host: "n3", interface: "new") }, { $0.card = "eth0" },
        ]
        for change in reserved {
            let created = try port("own/lan/new") {
                start(&$0)
                change(&$0)
            }
            #expect(!may(created), "\(created)")
        }
    }

    @Test mutating func `a new container replaces a leftover port that has reserved settings`() throws {
        let fresh = try port("own/lan/new", start)
        try apply([
            try port("own/lan/new") {
                start(&$0)
                ($0.security, $0.originalName) = ([], "old/new")
            }
        ])
        #expect(may(fresh))
    }

    @Test func `a worker keeps the settings of a port that an operator has defined`() throws {
        for tenant in ["own", "other"] {
            let name = "\(tenant)/lan/here"
            #expect(try may(port(name) { ($0.mac, $0.learnedAt) = (MACAddress(bits: 2), 7) }))
            #expect(try may(port(name) { $0.advance() }))
            #expect(try !may(port(name) { $0.security = ["open"] }) && !may(port(name) { $0.owner = "cni" }))
            #expect(try !may(port(name) { $0.attachment = .exterior(host: "n3", interface: "eth0") }))
            #expect(try !may(.delete(.port(try #require(PortPath(name))), cascade: false)))
            #expect(try !may(port("\(tenant)/gw/up") { $0.advance() }))
        }
    }

    @Test mutating func `a worker takes another host's port only if a voter has named it`() throws {
        let next = HostInterface(host: "n2", interface: "new")
        #expect(try !may(port("own/lan/there", bind), othersRun: false))
        #expect(try !may(port("own/lan/there") { $0.advance() }) && !may(port("own/lan/there") { $0.next = next }))
        try apply([try port("other/lan/there") { $0.next = next }])
        #expect(try may(port("other/lan/there") { $0.advance() }))

        try apply([try port("other/lan/pod") { ($0.owner, $0.scheduledOn) = (KubernetesCluster.owner, "n2") }])
        try apply([try port("own/lan/pod") { ($0.owner, $0.scheduledOn) = (KubernetesCluster.owner, "n3") }])
        #expect(try may(port("other/lan/pod", bind)) && !may(port("own/lan/pod", bind)))
    }

    @Test mutating func `a migrating VM's port moves when its host releases it, or is down`() throws {
        let next = HostInterface(host: "n2", interface: "new")
        let offer = try port("own/lan/vm") { $0.next = next }
        #expect(try may(offer) && !may(port("other/lan/vm") { $0.next = next }))
        try apply([offer])
        #expect(try !may(port("own/lan/vm") { $0.advance() }) && may(port("own/lan/vm") { $0.next = nil }))
        #expect(try may(port("own/lan/vm") { $0.advance() }, othersRun: false))

        try apply([try port("own/lan/here") { $0.next = HostInterface(host: "n3", interface: "new") }])
        #expect(try may(port("own/lan/here") { $0.advance() }))
        let opening = try port("own/lan/here") {
            $0.advance()
            $0.published = [PublishedPort(.tcp, ports: PortRange(22, 22), target: 22)]
        }
        #expect(!may(opening))
    }

    @Test func `a command must pin its objects, and use the worker's own session`() throws {
        let allowed = transaction([try port("own/lan/free", bind)])
        var (unpinned, foreign, disguised) = (allowed, allowed, transaction([try port("own/lan/there", bind)]))
        unpinned.preconditions = []
        foreign.session.client = NodeID(1).sessionPrefix | 1
        disguised.preconditions = [.revision(.port(try #require(PortPath("own/lan/there"))), 0)]
        #expect(isLogged(allowed) && !isLogged(unpinned) && !isLogged(foreign) && !isLogged(disguised))
    }

    @Test mutating func `a credential that is logged after its node's removal fails`() throws {
        let token = JoinToken(id: "t", secretHash: [1], expires: 9, role: .voter)
        let operations: [Transaction.Operation] = [.putToken(token), .noteIssuers(.token("t"), [NodeID(3)])]
        try apply(operations)
        try apply([.removeNode(NodeID(3))])
        let command = Transaction(time: 0, operations: operations).encode()
        _ = try state.apply(Entry(term: 1, index: state.applied.index + 1, content: .command(command)))
        #expect(state.tokens.isEmpty)
    }
}
