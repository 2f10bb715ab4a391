// SPDX-License-Identifier: Apache-2.0
import HostSide
import HostStack
import TestSupport
import Testing
import Topology
import Wire

private let addresses = (1...60).map { IPAddress(IPv4Address(bits: 0xc000_0264 + $0)) }

@Suite struct VIPElectionTests {
    private var hosts = Dictionary(uniqueKeysWithValues: ["a", "b", "c"].map { ($0, VIPElection(host: $0)) })
    private var ranks: [String: UInt64] = [:]
    private var common = VIPElection.Input()
    private var now: UInt64 = 0
    private var held: [String: Set<IPAddress>] { hosts.mapValues(\.held) }
    private var hasOneHolderEach: Bool { held.values.joined().sorted() == addresses }

    init() {
        common.onLAN = Set(addresses)
        run()
    }

    /// Claims take one step to arrive.
    private mutating func run(steps: Int = 30, apart: String? = nil) {
        for _ in 0..<steps {
            now += 200_000_000
            let claims = hosts.mapValues(\.claims)
            for name in claims.keys {
                var input = common
                input.ranks = Dictionary(uniqueKeysWithValues: addresses.map { ($0, ranks[name] ?? 1) })
                input.mayBeCutOff = name == apart
                input.others = claims.filter { $0.key != name && $0.key != apart && name != apart }
                hosts[name]?.update(input, now: now)
            }
        }
    }

    @Test func addressesAreSpreadOverTheHosts() {
        #expect(hasOneHolderEach && held.values.allSatisfy { $0.count >= 10 })
    }

    @Test mutating func onlyTheAddressesOfALostHostMoveAndTheyDoNotMoveBack() {
        let before = held
        hosts["a"] = nil
        run()
        #expect(hasOneHolderEach && held.allSatisfy { $1.isSuperset(of: before[$0] ?? []) })
        hosts["a"] = VIPElection(host: "a", held: before["a"] ?? [])
        run(steps: 1)
        #expect(held["a"] == [])
        run()
        #expect(held["a"] == [] && hasOneHolderEach)
    }

    @Test mutating func aBetterHostTakesOverWithoutAGapAndKeepsAllThroughARestart() {
        ranks["b"] = 2
        for _ in 0..<10 {
            run(steps: 1)
            #expect(Set(held.values.joined()).count == addresses.count)
        }
        ranks = [:]
        hosts["b"] = VIPElection(host: "b", held: held["b"] ?? [])
        run()
        #expect(held["b"] == Set(addresses) && hasOneHolderEach)
    }

    @Test mutating func aHostThatIsCutOffTakesOnlyUnansweredAddressesAndYieldsLater() {
        common.answered = Set(addresses.dropFirst(5))
        run(apart: "a")
        #expect(held["a"] == Set(addresses.prefix(5)))
        run()
        #expect(held["a"] == [] && hasOneHolderEach)
    }

    @Test mutating func nothingIsTakenWhileClaimsAreMissing() {
        (hosts["a"], common.isIncomplete) = (nil, true)
        let before = held
        run()
        #expect(held == before)
    }

    @Test mutating func allOfTheBestHostsAnnounceByBGP() {
        (common.onLAN, ranks) = ([], ["a": 2, "c": 2])
        run()
        #expect(hosts.mapValues(\.routed.count) == ["a": 60, "b": 0, "c": 60] && held.values.joined().isEmpty)
    }
}

@Suite struct VIPReadinessTests {
    private var topology: Topology

    init() throws {
        topology = try draw(
            """
            hosts: { a: { address: 192.0.2.1 }, b: { address: 192.0.2.2 }, c: { address: 192.0.2.3 } }
            tenants:
              t:
                bridges: { web: { subnet: [10.0.1.0/24, "fd00:1::/64"] } }
                routers: { gw: { links: [{ bridge: web }], outside: hosts } }
                pools:
                  all: { members: [10.0.1.2] }
                  near:
                    locality: require
                    members:
                      - { address: 10.0.1.2, host: a }
                      - { address: "fd00:1::2", host: a }
                      - { address: 10.0.1.3, host: b, leaving: true }
                      - { address: 10.0.1.4, host: c, state: down }
                vips:
                  http: { router: gw, address: 192.0.2.101, port: 80, pool: all, externalPool: near, publish: true, announce: true, healthPort: 900 }
                  https: { router: gw, address: 192.0.2.101, port: 443, pool: near, publish: true, announce: true, healthPort: 900 }
            """)
    }

    @Test(
        arguments: [
            ("a", true, [2, 2], 1), ("a", false, [0, 0], 0), ("b", true, [2, 0], 0), ("c", true, [0, 0], 0),
        ] as [(String, Bool, [UInt16], Int)])
    func onlyHealthyLocalServersCount(host: String, isHealthy: Bool, vips: [UInt16], endpoints: Int) {
        var readiness = VIPReadiness(host: host)
        _ = readiness.update(topology) { _, _, _ in isHealthy }
        #expect(readiness.offers.values.map { [$0.working, $0.staying] } == [vips])
        #expect(readiness.endpoints == [900: endpoints])
    }

    @Test mutating func incrementalResultsEqualFreshOnes() throws {
        var random = SplitMix64(seed: 1)
        func pick(_ count: UInt64) -> UInt16 { UInt16(random.next() % count) }
        var vip = try #require(topology.vips[DevicePath(tenant: "t", name: "http")])
        let environment = HostEnvironment(HostState())
        var (readiness, plan) = (VIPReadiness(host: "b"), HostPlan?.none)
        for round in 0..<UInt16(100) {
            for number in 0..<UInt16(6) where round % 10 == 0 || pick(3) == 0 {
                // In every tenth round, each VIP takes another's port.
                (vip.path, vip.port) = (DevicePath(tenant: "t", name: "v\(number)"), 1000 + (number + round / 10) % 6)
                (vip.addresses, vip.entryPort) = ([addresses[Int(pick(3))]], 9000 + 8 * number)
                (vip.isAnnounced, vip.healthPort, vip.externalPool) = (
                    pick(3) > 0, 900 + pick(3), pick(2) == 0 ? "near" : nil
                )
                topology.vips[vip.path] = pick(4) == 0 ? nil : vip
            }
            let desired = DesiredHostState(topology, host: "b")
            plan = HostPlan(desired, in: environment, after: plan)
            #expect(plan?.network == HostPlan(desired, in: environment).network && plan?.announceable.isEmpty == false)
            var fresh = VIPReadiness(host: "b")
            _ = (fresh.update(topology) { _, _, _ in true }, readiness.update(topology) { _, _, _ in true })
            #expect(readiness.offers == fresh.offers && readiness.endpoints == fresh.endpoints)
        }
    }

    @Test mutating func anUnrelatedChangeReadsNoMember() {
        var readiness = VIPReadiness(host: "a")
        _ = readiness.update(topology) { _, _, _ in true }
        topology.pools[DevicePath(tenant: "t", name: "all")]?.members = []
        let hasChanged = readiness.update(topology) { _, _, _ in false }
        #expect(!hasChanged)
        topology.pools[DevicePath(tenant: "t", name: "near")]?.members = []
        _ = readiness.update(topology) { _, _, _ in true }
        #expect(readiness.endpoints == [900: 0])
    }
}

@Suite struct NeighborProxyTests {
    @Test(arguments: ["192.0.2.100", "2001:db8::100"])
    func aHolderAnswersProbesButNoAnnouncements(text: String) throws {
        let own = [try #require(IPAddress(text))]
        var (holder, other) = (NeighborProxy(mac: MACAddress(bits: 2)), NeighborProxy(mac: MACAddress(bits: 4)))
        func deliver(_ frames: [[UInt8]], to proxy: inout NeighborProxy) -> [[UInt8]] {
            frames.compactMap { $0.withUnsafeBytes { proxy.receive($0.bytes, now: 0) } }
        }
        holder.set(held: own, probed: [], renewing: [])
        other.set(held: [], probed: own + [own[0].advanced(by: 1)], renewing: [])
        _ = deliver(deliver(other.dueFrames(now: 0), to: &holder), to: &other)
        #expect(other.answered(now: 1) == own && other.answered(now: 10_000_000_000).isEmpty)
        other.set(held: own, probed: [], renewing: [])
        let sent = (0..<8).map { other.dueFrames(now: $0 * 1_000_000_000) }
        let replies = deliver(sent[0], to: &holder)
        #expect(sent.map(\.count) == [1, 1, 0, 1, 0, 0, 0, 1] && replies.isEmpty)
    }
}
