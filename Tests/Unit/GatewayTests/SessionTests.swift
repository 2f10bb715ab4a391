// SPDX-License-Identifier: Apache-2.0
import Foundation
import Glibc
import Linux
import Netlink
import Synchronization
import TestSupport
import Testing
import Topology
import Wire

@testable import Gateway

/// Uplinks whose neighbor is a BIRD on the host, behind a bridge in the datapath's place.
@Suite(.needsNamespaces, .needsBIRD, .needsFRR) struct SessionTests {
    @Test(arguments: Uplink.Daemon.allCases)
    func `a neighbor's routes have a cost and outlast its restart, and an uplink that ends says so`(
        _ kind: Uplink.Daemon
    ) throws {
        var plan = try Uplinks.plan(Uplinks.lone)
        plan.uplink.daemon = kind
        let neighbor = try OutsideRouter(of: plan)
        defer { neighbor.remove() }
        let news = Mutex<[(prefix: Prefix, route: UplinkRoute)]>([])
        let uplink = try neighbor.host.inside { [plan] in
            try UplinkDaemon(
                plan, directory: neighbor.directory + "/uplinks",
                report: { changes in news.withLock { $0 += changes } })
        }
        uplink.announce([try Prefix(parsing: "203.0.113.0/24"), try Prefix(parsing: "2001:db8::/32")])
        try neighbor.start()
        // On a busy host a route may be reported before its cost is known.
        func costs() -> [UInt32] {
            news.withLock { Dictionary($0.map { ($0.prefix, $0.route) }) { $1 }.values.map(\.metric) }
        }
        // Two are its own, two those of the router.
        func knows(_ count: Int) -> Bool { neighbor.peers.map(\.accepted) == [count, count] }
        let isThere = eventually {
            costs() == [1, 1] && knows(1) && uplink.status().peers.allSatisfy { $0.liveness == "up" }
        }
        #expect(isThere, "\(uplink.status()) \(neighbor.peers)")
        news.withLock { news in
            #expect(Set(news.map(\.prefix.description)) == Set(OutsideRouter.routes))
        }

        // BFD fails meanwhile.
        neighbor.kill()
        let hasFailed = eventually { uplink.status().peers.allSatisfy { $0.liveness != "up" } }
        #expect(hasFailed, "\(uplink.status())")
        // Without BFD this time: a daemon that ends ends that, too, and the neighbor may read it before the word of BGP.
        try neighbor.start(hasLiveness: false)
        let isBack = eventually {
            knows(1) && neighbor.peers.map(\.announced) == [1, 1]
                && uplink.status().peers.allSatisfy { $0.state == "established" }
        }
        #expect(isBack, "\(uplink.status()) \(neighbor.peers)")
        news.withLock { news in #expect(news.allSatisfy { !$0.route.gateways.isEmpty }, "\(news)") }

        uplink.close()
        // The reason shows that a notification removed the routes, and not the restart timer.
        let isTold = eventually {
            knows(0) && neighbor.peers.allSatisfy { $0.problem?.contains("Administrative shutdown") == true }
        }
        #expect(isTold, "\(neighbor.peers)")
    }

    @Test(arguments: Uplink.Daemon.allCases)
    func `routes with the community GRACEFUL_SHUTDOWN cost more than any preference`(_ kind: Uplink.Daemon) throws {
        var plan = try Uplinks.plan(Uplinks.lone)
        plan.uplink.daemon = kind
        let neighbor = try OutsideRouter(of: plan, isShuttingDown: true)
        defer { neighbor.remove() }
        let costs = Mutex<[Prefix: UInt32]>([:])
        let uplink = try neighbor.host.inside { [plan] in
            try UplinkDaemon(
                plan, directory: neighbor.directory + "/uplinks",
                report: { changes in costs.withLock { for (prefix, route) in changes { $0[prefix] = route.metric } } })
        }
        defer { uplink.close() }
        try neighbor.start()
        // The local preference is the most significant part of a cost.
        let lowestPreference: UInt32 = 4095 << 19
        let areDemoted = eventually { costs.withLock { $0.values.count { $0 >= lowestPreference } } == 2 }
        #expect(areDemoted, "\(costs.withLock { $0 })")
    }
}

private func eventually(_ condition: () -> Bool) -> Bool {
    let deadline = ContinuousClock.now + .seconds(TestEnvironment.deadlineSeconds)
    while !condition() {
        if .now > deadline { return false }
        usleep(20_000)
    }
    return true
}

/// A router outside, in a host's namespace.
private final class OutsideRouter: Sendable {
    static let routes = ["198.51.100.0/24", "2001:db8:5::/48"]

    let host: NetworkNamespace
    let directory: String
    private static let bridge = "outside"
    /// The host's end of the daemon's.
    private let cable: String
    private let addresses: [InterfaceAddress]
    /// Our router, as it is to the neighbor.
    private let ours: [BGPPeer]
    private let process = Mutex<BirdProcess?>(nil)
    private var files: BirdFiles { BirdFiles(directory + "/neighbor") }

    private let isShuttingDown: Bool

    init(of plan: UplinkPlan, isShuttingDown: Bool = false) throws {
        self.isShuttingDown = isShuttingDown
        host = try NetworkNamespace.make("a host")
        directory = FileManager.default.temporaryDirectory.appending(path: "selvage-\(UUID().uuidString)").path
        try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: true)
        cable = plan.path.daemonInterface
        addresses = plan.uplink.peers.compactMap { peer in
            plan.addresses.first { $0.network.contains(peer.address) }.map { .init(peer.address, length: $0.length) }
        }
        ours = plan.addresses.map { own in
            var peer = BGPPeer(own.address, system: plan.speaker?.system ?? 0)
            peer.liveness = plan.uplink.peers.first?.liveness
            return peer
        }
        let number = host.descriptor.number
        try host.inside {
            let route = try RouteNetlink()
            try route.addVeth("eth1", mtu: 1500, peer: "far", peerNamespace: number)
            try route.addBridge(Self.bridge)
            // It has a carrier whatever becomes of the daemon's cable.
            try route.setMaster("far", bridge: Self.bridge)
            for name in ["lo", "eth1", "far", Self.bridge] { try route.setUp(name) }
        }
    }

    /// Starts it, once the uplink has made the cable, or again: its routes were there all the time.
    func start(hasLiveness: Bool = true) throws {
        let isRecovering = access(files.configuration, F_OK) == 0
        if !isRecovering {
            try host.inside { [cable, addresses] in
                guard eventually({ interfaceExists(cable) }) else { throw GatewayError("the uplink has no cable") }
                let route = try RouteNetlink()
                try route.setMaster(cable, bridge: Self.bridge)
                for address in addresses { try route.addAddress(address, to: Self.bridge) }
            }
        }
        try Files.write(configuration(hasLiveness: hasLiveness), to: files.configuration)
        let next = try BirdProcess.start(
            files.configuration, socket: files.socket, in: host, isRecovering: isRecovering, log: -1, shutdownRelay: nil
        )
        process.withLock { $0 = next }
    }

    private func configuration(hasLiveness: Bool) -> String {
        let tag = isShuttingDown ? " { bgp_community.add((65535, 0)); }" : ""
        // Once this wait is over, BIRD tells new sessions that it has lost its routes.
        let head = [
            "router id 100.64.1.1;", "graceful restart wait \(TestEnvironment.deadlineSeconds);", "protocol device {}",
            "protocol static { ipv4; route \(Self.routes[0]) blackhole\(tag); }",
            "protocol static { ipv6; route \(Self.routes[1]) blackhole\(tag); }",
        ]
        var peers = ours
        if !hasLiveness { for place in peers.indices { peers[place].liveness = nil } }
        let sessions = BirdPeers(
            peers: peers, system: 65001, announced: "source = RTS_STATIC",
            localEnd: { [addresses] peer in
                .init(address: addresses.first { $0.network.contains(peer.address) }?.address, interface: Self.bridge)
            }, singlePeerFamilies: [])
        // On a busy computer the restart may take longer than the restart time that Selvage's own daemons advertise.
        let lines = sessions.lines.map {
            $0.replacing(/restart time \d+/, with: "restart time \(TestEnvironment.deadlineSeconds)")
        }
        return (head + lines).joined(separator: "\n") + "\n"
    }

    /// How it sees our router.
    var peers: [PeerStatus] { (try? BirdControl(path: files.socket).peers(ours)) ?? [] }

    /// Ends it without a word.
    func kill() {
        process.withLock { process in
            guard let old = process else { return }
            Glibc.kill(old.pid, SIGKILL)
            while old.end() == nil { usleep(1000) }
            process = nil
        }
    }

    func remove() {
        kill()
        try? FileManager.default.removeItem(atPath: directory)
    }
}
