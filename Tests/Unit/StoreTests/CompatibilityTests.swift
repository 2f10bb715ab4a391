// SPDX-License-Identifier: Apache-2.0
import Consensus
import Foundation
import Linux
import Store
import TestSupport
import Testing
import Topology
import Wire

@testable import Manifest

/// What a version wrote every later one reads, and makes the same state of.
///
/// The files in Tests/Compatibility/Fixtures were written by the version that their names end with; they are never written anew. When a command,
/// a row or the log gets another form, a file of that version comes beside them: SELVAGE_WRITE_FIXTURES=N writes those of
/// version N that are not there yet.
@Suite struct CompatibilityTests {
    private static let directory = Releases.directory

    /// One command of each kind that version 1 knows, in an order that makes sense.
    private static var commands: [Transaction] {
        let device = DevicePath(tenant: "acme", name: "web")
        let router = DevicePath(tenant: "acme", name: "gw")
        func port(_ device: DevicePath, _ name: String) -> PortPath { PortPath(device: device, name: name) }
        func address(_ text: String) -> InterfaceAddress? { try? InterfaceAddress(parsing: text) }
        var bridge = Bridge(path: device)
        bridge.subnets = [(try? Prefix(parsing: "10.0.0.0/24")), try? Prefix(parsing: "fd00::/64")].compactMap(\.self)
        var exterior = Port(path: port(device, "vm"), kind: .bridge)
        exterior.attachment = .exterior(host: "n1", interface: "tap1")
        exterior.addresses = ["10.0.0.7/24", "fd00::7/64"].compactMap(address)
        exterior.vlan = .trunk(allowed: [10, 20], native: 7)
        var near = Port(path: port(router, "web"), kind: .router)
        var far = Port(path: port(device, "gw"), kind: .bridge)
        (near.attachment, far.attachment) = (.peer(far.path), .peer(near.path))
        near.addresses = ["10.0.0.1/24"].compactMap(address)
        var gateway = Router(path: router)
        for (text, hop) in [
            ("10.9.0.0/16", NextHop.blackhole), ("10.8.0.0/16", .reject), ("10.7.0.0/16", .port(near.path)),
            ("10.6.0.0/16", .gateway(IPAddress(IPv4Address(bits: 0x0a00_0009)), port: nil)),
        ] {
            if let prefix = try? Prefix(parsing: text) {
                gateway.routes.append(Route(destination: prefix, nextHop: hop))
            }
        }
        func node(_ id: UInt64, _ name: String) -> NodeRecord {
            var node = NodeRecord(
                id: NodeID(id), name: name, role: .voter, peerAddress: "192.0.2.\(id):7420",
                apiAddress: "192.0.2.\(id):7421", version: "0.2.0", format: 1, joined: 1000)
            node.certificate = CertificateRecord(serial: "0\(id)", authority: "aa", notAfter: 5000)
            return node
        }
        var host = Host(name: "n2")
        host.tunnelAddresses["default"] = IPAddress(IPv4Address(bits: 0xc000_0202))
        let secret = [UInt8](repeating: 7, count: 32)
        let operations: [[Transaction.Operation]] = [
            [
                .setCluster(ClusterRecord(id: "c1", name: "lab")),
                .put(.zone(TunnelZone(name: "default", encapsulation: .vxlan))), .put(.host(Host(name: "n1"))),
                .putNode(node(1, "n1")),
                .putAuthority(AuthorityRecord(fingerprint: "aa", certificate: "PEM", state: .active, notAfter: 9000)),
            ],
            [
                .put(.bridge(bridge)), .put(.router(gateway)), .put(.port(near)), .put(.port(far)),
                .put(.port(exterior)),
            ],
            [.putToken(JoinToken(id: "t1", secretHash: secret, expires: 2000, role: .learner))],
            [.join(token: "t1", secretHash: secret, node(2, "n2"), host)],
            [.setRole(NodeID(2), .voter)],
            [.putToken(JoinToken(id: "t2", secretHash: secret, expires: 2000, role: nil)), .deleteToken("t2")],
            [.putAuthority(AuthorityRecord(fingerprint: "bb", certificate: "PEM", state: .trusted, notAfter: 9000))],
            [.deleteAuthority("bb")],
            [
                .putKey(AccessKey(name: "k", role: .tenant("acme"), secretHash: secret, created: 5, expires: 0)),
                .putKey(AccessKey(name: "l", role: .viewer, secretHash: secret, created: 5, expires: 7)),
                .deleteKey("l"),
            ],
            [.lease(pool: "nat", blocks: 0..<64, count: 3, NodeID(1)), .release(pool: "nat", [1], NodeID(1))],
            [.delete(.port(exterior.path), cascade: false)], [.removeNode(NodeID(2))],
        ]
        return operations.enumerated().map { number, operations in
            Transaction(
                session: .init(client: 77, serial: UInt64(number + 1), floor: UInt64(max(1, number - 2))), time: 1500,
                preconditions: number == 10 ? [.revision(.port(exterior.path), 4), .topology(6)] : [],
                operations: operations)
        }
    }

    /// The operations that format 5 adds, and an older one whose row now has its caller.
    private static var commandsOfFormat5: [Transaction] {
        let node = NodeRecord(
            id: NodeID(1), name: "n1", role: .voter, peerAddress: "192.0.2.1:7420", apiAddress: "192.0.2.1:7421",
            version: "0.4.0", format: 5)
        let operations: [[Transaction.Operation]] = [
            [.putNode(node), .setFormat(5)],
            [.putKey(AccessKey(name: "m", role: .operator, secretHash: [7], created: 5, expires: 0))],
            [.addClient(ClientRecord(serial: "0a", name: "ann", role: "viewer", authority: "aa", notAfter: 9000))],
            [
                .revokeClient(ClientRecord(serial: "0a", notAfter: 1)),
                .revokeClient(ClientRecord(serial: "0b", notAfter: 9000)),
            ],
            [.putKnownSecrets(KnownSecrets(node: NodeID(2), authorities: ["aa"], passwords: [3, 4]))],
        ]
        var settings = TenantSettings(name: "limited")
        settings.limits = [.routers: 2, .connections: 9]
        var defaults = TenantDefaults()
        defaults.limits = [.flows: 7]
        let router = Router(path: DevicePath(tenant: "limited", name: "gw"))
        var port = Port(path: PortPath(device: router.path, name: "up"), kind: .router)
        port.addresses = [InterfaceAddress(IPAddress(IPv4Address(bits: 0xc000_0201)), length: 24)]
        port.granted = [.all(.ipv4)]
        let limited = Transaction(
            time: 1600, preconditions: [.atMost(2, .routers, tenant: "limited")],
            operations: ([settings, defaults, router, port] as [any ObjectType]).map { .put(TopologyObject($0)) })
        return (operations.map { Transaction(time: 1600, operations: $0) } + [limited]).map {
            var command = $0
            command.setCaller("key k (192.0.2.9)", clusterFormat: 5)
            return command
        }
    }

    /// The fields that format 6 adds. A router takes a tunnel key with `outside`.
    private static var commandsOfFormat6: [Transaction] {
        let node = NodeRecord(
            id: NodeID(1), name: "n1", role: .voter, peerAddress: "192.0.2.1:7420", apiAddress: "192.0.2.1:7421",
            version: "0.4.0", format: 6)
        var router = Router(path: DevicePath(tenant: "home", name: "gw"))
        router.outside = .hosts
        router.prefersNear = true
        router.reach = [.blank]
        router.publications = [.blank]
        router.publications[0].ports = PortRange(80, 81)
        router.publications[0].machine = "web/vm"
        var bridge = Bridge(path: DevicePath(tenant: "home", name: "web"))
        bridge.metadata.sshKeys = ["ssh-ed25519 AAAA"]
        bridge.metadata.userData = "#cloud-config\n"
        var port = Port(path: PortPath(device: bridge.path, name: "vm"), kind: .bridge)
        port.metadata = bridge.metadata
        port.metadata.hostname = "first"
        port.aliases = ["db"]
        port.container = "c1"
        port.card = "eth0"
        port.published = [PublishedPort(.udp, ports: PortRange(5000, 5009), target: 6000)]
        return [
            Transaction(time: 1700, operations: [.putNode(node), .setFormat(6)]),
            Transaction(time: 1700, operations: [.put(.router(router)), .put(.bridge(bridge)), .put(.port(port))]),
        ]
    }

    /// The fields that format 7 adds, and a host with IPv6.
    private static var commandsOfFormat7: [Transaction] {
        let node = NodeRecord(
            id: NodeID(1), name: "n1", role: .voter, peerAddress: "192.0.2.1:7420", apiAddress: "192.0.2.1:7421",
            version: "0.4.0", format: 7)
        var zone = TunnelZone(name: "far", encapsulation: .vxlan)
        zone.encrypts = true
        var host = Topology().host("far1", at: nil)
        host.tunnelAddresses["far"] = IPAddress("2001:db8::1")
        let steps = sequence(first: zone, next: \.afterNextStep).map {
            Transaction(time: 1800, operations: [.put(TopologyObject($0)), .put(TopologyObject(host))])
        }
        return [Transaction(time: 1800, operations: [.putNode(node), .setFormat(7)])] + steps
    }

    /// Expectations, trials, the use of a key, and with them a history.
    private static var commandsOfFormat8: [Transaction] {
        let node = NodeRecord(
            id: NodeID(1), name: "n1", role: .voter, peerAddress: "192.0.2.1:7420", apiAddress: "192.0.2.1:7421",
            version: "0.4.0", format: 8)
        var expectations = Expectations(of: "acme")
        expectations.claims = ["outside cannot reach group db tcp 22"]
        expectations.isByTenant = true
        let key = AccessKey(name: "used", role: .viewer, secretHash: [1], created: 1900, expires: 0)
        let steps: [[Transaction.Operation]] = [
            [.putNode(node), .setFormat(8)],
            [.put(TopologyObject(expectations)), .beginTrial(Trial(seconds: 60, tenant: "acme"))],
            [.putKey(key), .useKey("used")],
            [.delete(expectations.key, cascade: false), .beginTrial(Trial(seconds: 5, tenant: nil))],
            [.put(TopologyObject(expectations)), .undoes(31), .endTrial(31)],
        ]
        return steps.map { Transaction(time: 1900, operations: $0) }
    }

    /// DNS names of a host, and Nova's metadata service.
    private static var commandsOfFormat9: [Transaction] {
        let node = NodeRecord(
            id: NodeID(1), name: "n1", role: .voter, peerAddress: "192.0.2.1:7420", apiAddress: "192.0.2.1:7421",
            version: "0.4.0", format: 9)
        var host = Topology().host("named", at: "192.0.2.99")
        host.dnsNames = ["named.example.org"]
        var bridge = Bridge(path: DevicePath(tenant: NeutronResource.tenant, name: "network"))
        bridge.relaysMetadata = true
        var settings = NeutronResource(name: "driver")
        settings.password = "s3cret"
        let objects = [TopologyObject(host), TopologyObject(bridge), TopologyObject(settings)]
        return [[.putNode(node), .setFormat(9)], objects.map { .put($0) }].map {
            Transaction(time: 2000, operations: $0)
        }
    }

    /// A pinned tenant. The stored command also fixes how the fingerprint is computed.
    private static var commandsOfFormat10: [Transaction] {
        let node = NodeRecord(
            id: NodeID(1), name: "n1", role: .voter, peerAddress: "192.0.2.1:7420", apiAddress: "192.0.2.1:7421",
            version: "0.5.0", format: 10)
        let tenant = NeutronResource.tenant
        let fingerprint = (try? applied(entries(9)))?.tenants[tenant].fingerprint ?? 0
        let bridge = Bridge(path: DevicePath(tenant: tenant, name: "pinned"))
        return [
            Transaction(time: 2100, operations: [.putNode(node), .setFormat(10)]),
            Transaction(
                time: 2100, preconditions: [.tenant(tenant, fingerprint: fingerprint)],
                operations: [.put(TopologyObject(bridge))]),
        ]
    }

    /// Default security groups, and a pool that follows workloads.
    private static var commandsOfFormat11: [Transaction] {
        let node = NodeRecord(
            id: NodeID(1), name: "n1", role: .voter, peerAddress: "192.0.2.1:7420", apiAddress: "192.0.2.1:7421",
            version: "0.5.0", format: 11)
        let path = DevicePath(tenant: "selecting", name: "web")
        var (bridge, pool) = (Bridge(path: path), Pool(path: path))
        (bridge.security, pool.locality, pool.members) = (["web"], .prefer, [.blank, .blank, .blank])
        (pool.members[0].workload, pool.members[1].alias, pool.members[2].group) = ("web/vm", "api", "web")
        let objects = [TopologyObject(SecurityGroup(path: path)), TopologyObject(bridge), TopologyObject(pool)]
        return [
            Transaction(time: 2200, operations: [.putNode(node), .setFormat(11)]),
            Transaction(time: 2200, operations: objects.map { .put($0) }),
        ]
    }

    /// A reusable token, a protected tenant, and a guest's port that keeps its tunnel key under a new name.
    private static var commandsOfFormat12: [Transaction] {
        func node(_ number: UInt64) -> NodeRecord {
            NodeRecord(
                id: NodeID(number), name: "n\(number)", role: .voter, peerAddress: "192.0.2.\(number):7420",
                apiAddress: "192.0.2.\(number):7421", version: "0.5.0", format: 12)
        }
        let secret = [UInt8](repeating: 7, count: 32)
        var (bridge, protection) = (Bridge(path: DevicePath(tenant: "guests", name: "lan")), Protection(of: "guests"))
        (bridge.comment, bridge.hostBridge, bridge.guestRetentionSeconds, protection.isProtected) = (
            "VMs", "vmbr10", 60, true
        )
        var (port, guest) = (Port(path: PortPath(device: bridge.path, name: "vm"), kind: .bridge), AdoptedNIC.blank)
        (guest.id, guest.name, guest.host, guest.interface, guest.deletedAt) = ("libvirt 1", "vm", "n1", "vnet0", 2300)
        (port.owner, port.guest, port.userLabels) = ("libvirt", guest, ["app": "web"])
        var renamed = port
        (renamed.path, renamed.originalName) = (PortPath(device: bridge.path, name: "www"), "lan/vm")
        let operations: [[Transaction.Operation]] = [
            [.putNode(node(1)), .setFormat(12)],
            [.putToken(JoinToken(id: "t12", secretHash: secret, expires: 9000, role: nil, uses: 3))],
            [21, 22].map { .join(token: "t12", secretHash: secret, node($0), Host(name: "n\($0)")) },
            [.put(TopologyObject(bridge)), .put(TopologyObject(protection)), .put(.port(port))],
            [.delete(port.key, cascade: false), .put(.port(renamed))],
        ]
        return operations.map { Transaction(time: 2300, operations: $0) }
    }

    /// A host's attachment with routes.
    private static var commandsOfFormat13: [Transaction] {
        var port = Port(path: PortPath(device: DevicePath(tenant: "guests", name: "lan"), name: "n1"), kind: .bridge)
        port.owner = Port.attachmentOwner
        port.hostRoutes = ["10.96.0.0/12", "fd00:96::/108"].compactMap { try? Prefix(parsing: $0) }
        let operations: [[Transaction.Operation]] = upgrade(to: 13) + [[.put(.port(port))]]
        return operations.map { Transaction(time: 2400, operations: $0) }
    }

    /// VIP objects, owners, an egress chain and a Kubernetes cluster.
    private static var commandsOfFormat14: [Transaction] {
        let manifest = """
            tenants:
              k8s:
                kubernetes: { kubeconfig: /k8s.conf, serviceNetworks: 10.96.0.0/16, hostPorts: 30000-32767, loadBalancerAddresses: 192.0.2.96/28 }
                chains: { out: [{ sender: same-port, action: accept }] }
                bridges: { pods: { subnet: 10.244.0.0/16, ports: { a: { egress: out } } } }
                routers: { gw: { links: [{ bridge: pods }], outside: hosts, hostBgp: { as: 65001, peers: [{ address: 192.0.2.254, as: 65000 }] } } }
                pools: { web: { members: [{ address: 10.244.0.5, host: n1, leaving: true }] } }
                vips:
                  web: { router: gw, address: 192.0.2.100, port: 80, pool: web, publish: true, announce: true, healthPort: 30000, clients: 10.0.0.0/8 }
            """
        var topology = (try? ManifestReader.read(manifest, file: "14").topology) ?? Topology()
        topology.pools[DevicePath(tenant: "k8s", name: "web")]?.ownership = Ownership(
            owner: "kubernetes", origin: "service:default/web")
        let objects = topology.keys.filter { $0.tenant != nil }.sorted().compactMap { topology[$0] }
        precondition(!objects.isEmpty, "the manifest is invalid")
        return (upgrade(to: 14) + [objects.map { .put($0) }]).map { Transaction(time: 2500, operations: $0) }
    }

    /// The format changes what nodes gossip, and adds no command.
    private static var commandsOfFormat15: [Transaction] {
        upgrade(to: 15).map { Transaction(time: 2600, operations: $0) }
    }

    /// Pool members that hosts and availability zones prefer, provider addresses, a BGP session for both families, workers, and
    /// the records of credentials.
    private static var commandsOfFormat16: [Transaction] {
        var pool = Pool(path: DevicePath(tenant: "hinted", name: "web"))
        (pool.hostZones, pool.members) = (["n1": "west"], [.blank])
        (pool.members[0].alias, pool.members[0].forHosts, pool.members[0].forZones) = ("web", ["n1"], ["west"])
        var router = Router(path: DevicePath(tenant: "hinted", name: "gw"))
        (router.outside, router.providerRanges, router.hostBGP) = (.hosts, [.blank], .blank)
        let address = IPAddress(IPv4Address(bits: 0xcb00_7100))
        (router.providerRanges[0].network, router.providerRanges[0].host) = (Prefix(address, length: 28), "n1")
        var peer = BGPPeer(address.advanced(by: 254), system: 65_000)
        peer.hasBothFamilies = true
        router.hostBGP?.system = 65_001
        router.hostBGP?.peers = [peer]
        var (settings, host) = (ClusterSettings(), Host(name: "n1"))
        (settings.restrictsWorkers, host.tenants) = (true, ["hinted"])
        let issuers = [NodeID(1), NodeID(2)]
        let trust: [Transaction.Operation] = [
            .put(TopologyObject(settings)), .put(TopologyObject(host)), .recordKeys(NodeID(1), ["k1", "k2"]),
            .requireRecords(authority: "aa"), .recordFingerprint(serial: "0a", "f0"),
            .putToken(JoinToken(id: "t16", secretHash: [7], expires: 9000, role: nil)),
            .noteIssuers(.token("t16"), issuers), .noteIssuers(.token("t12"), issuers),
            .noteIssuers(.key("m"), issuers),
            .noteIssuers(.key("used"), issuers), .noteIssuers(.client(serial: "0a"), issuers),
        ]
        return (upgrade(to: 16) + [[.put(TopologyObject(pool))], [.put(TopologyObject(router))], trust]).map {
            Transaction(time: 2700, operations: $0)
        }
    }

    private static func upgrade(to format: UInt8) -> [[Transaction.Operation]] {
        let nodes = [1, 21, 22].map { (number: UInt64) in
            NodeRecord(
                id: NodeID(number), name: "n\(number)", role: .voter, peerAddress: "192.0.2.\(number):7420",
                apiAddress: "192.0.2.\(number):7421", version: "0.5.0", format: format)
        }
        return [nodes.map { .putNode($0) }, [.setFormat(format)]]
    }

    private static func entries(_ version: Int) -> [Entry] {
        var entries = [
            Entry(term: 1, index: 1, content: .nothing),
            Entry(
                term: 1, index: 2,
                content: .members(
                    Members(
                        [.init(NodeID(1), .voter), .init(NodeID(2), .joining), .init(NodeID(3), .learner)],
                        outgoing: [NodeID(1)]))),
        ]
        let formats = [
            (1, commands), (5, commandsOfFormat5), (6, commandsOfFormat6), (7, commandsOfFormat7),
            (8, commandsOfFormat8), (9, commandsOfFormat9), (10, version < 10 ? [] : commandsOfFormat10),
            (11, commandsOfFormat11), (12, commandsOfFormat12), (13, commandsOfFormat13), (14, commandsOfFormat14),
            (15, commandsOfFormat15), (16, commandsOfFormat16),
        ]
        for command in formats.filter({ $0.0 <= version }).flatMap(\.1) {
            entries.append(Entry(term: 2, index: UInt64(entries.count + 1), content: .command(command.encode())))
        }
        return entries
    }

    private static func applied(_ entries: [Entry]) throws -> ClusterState {
        var state = ClusterState()
        for entry in entries {
            if case .failed(_, let problems)? = try state.apply(entry).outcome {
                Issue.record("entry \(entry.index): \(problems)")
            }
        }
        return state
    }

    private func temporaryDirectory() -> String {
        let path = NSTemporaryDirectory() + "selvage-fixture-\(UUID().uuidString)"
        try? FileManager.default.createDirectory(atPath: path, withIntermediateDirectories: true)
        return path
    }

    private static let owner = PeerIdentity(cluster: "c1", node: NodeID(1))

    /// Writes what is not there yet, when asked to.
    private static func writeFixtures(_ version: Int) throws {
        let log = "\(directory)/log-\(version).db"
        guard !FileManager.default.fileExists(atPath: log) else { return }
        try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: true)
        do {
            try LogStore.create(path: log, owner: owner, members: Members(voters: [NodeID(1)]))
            let store = try LogStore(path: log, owner: owner)
            try store.write(Write(number: 1, hard: HardState(term: 2, vote: NodeID(1)), entries: entries(version)))
        }
        let snapshot = SnapshotFile.backup(of: try applied(entries(version)))
        try Files.replace("\(directory)/snapshot-\(version).snap", snapshot)
    }

    @Test(arguments: [1, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16])
    func `the log and the snapshot of a version are read, and make the same state`(
        _ version: Int
    ) throws {
        if let wanted = ProcessInfo.processInfo.environment["SELVAGE_WRITE_FIXTURES"], Int(wanted) == version {
            try Self.writeFixtures(version)
        }
        let directory = temporaryDirectory()
        defer { try? FileManager.default.removeItem(atPath: directory) }
        let copy = directory + "/log.db"
        try FileManager.default.copyItem(atPath: "\(Self.directory)/log-\(version).db", toPath: copy)
        let contents = try LogStore(path: copy, owner: Self.owner).load()
        #expect(contents.hard == HardState(term: 2, vote: NodeID(1)))
        let state = try Self.applied(contents.entries)
        let (read, summary) = try SnapshotFile.read("\(Self.directory)/snapshot-\(version).snap")
        #expect(SnapshotFile.encode(read) == SnapshotFile.encode(state))
        #expect(summary.cluster == "c1" && read.topology == state.topology && read.members == state.members)
        #expect(
            read.changeLog.revisions.map { read.changeLog[$0] } == state.changeLog.revisions.map { state.changeLog[$0] }
        )
        #expect(read.tenants == state.tenants && read.tokens == state.tokens && read.clients == state.clients)
        #expect(read.authorities == state.authorities && read.nodeKeys == state.nodeKeys)
        #expect(read.trials == state.trials && read.keys == state.keys && (version < 8) == read.trials.isEmpty)
    }

    @Test(arguments: [1, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16])
    func `this version still writes what earlier ones wrote`(
        _ version: Int
    )
        throws
    {
        let directory = temporaryDirectory()
        defer { try? FileManager.default.removeItem(atPath: directory) }
        let copy = directory + "/log.db"
        try FileManager.default.copyItem(atPath: "\(Self.directory)/log-\(version).db", toPath: copy)
        let contents = try LogStore(path: copy, owner: Self.owner).load()
        #expect(contents.entries == Self.entries(version))
    }
}
