// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Simulation
import Synchronization
import TestSupport
import Testing
import Topology
import Wire

/// Connections whose server goes while they are known.
@Suite struct TargetTests {
    private let tcp = IPProtocol.tcp
    private let udp = IPProtocol.udp

    /// A router with a pool behind 203.0.113.10, a redirected address and a floating one.
    private func host(
        members: String, monitor: Bool = false, redirect: String = "10.0.1.11", floating: String = "10.0.1.11",
        _ state: TableState = TableState()
    ) throws -> TestHost {
        let text = Drawings.threeNetworks.replacing(
            "    routers:\n",
            with: """
                    pools:
                      web: { \(monitor ? "monitor: { type: tcp, port: 80 }, " : "")members: [\(members)] }
                    routers:
                      gw:
                        links: [{ bridge: a, address: 10.0.1.1/24 }, { bridge: b, address: 10.0.2.1/24 }, { bridge: out, address: 203.0.113.1/24 }]
                        vips:
                          - { id: web, address: 203.0.113.10, port: 80, pool: web }
                          - { id: names, address: 203.0.113.10, protocol: udp, port: 53, pool: web }
                        nat:
                          - { id: one, action: dnat \(redirect), destination: 203.0.113.1, protocol: tcp, destinationPort: 7 }
                          - { id: two, action: dnat \(redirect), destination: 203.0.113.1, protocol: udp, destinationPort: 7 }
                        floating: { 203.0.113.20: { target: \(floating), port: b } }

                """)
        return TestHost(topology: try draw(text), state: state)
    }

    private func ask(
        _ host: TestHost, _ port: UInt16, _ ip: UInt8, to destination: String = "203.0.113.10", flags: UInt8 = 2
    ) -> Carried {
        host.carry(
            host.packet(ip, "t/out/client", "203.0.113.99", 801, destination, port, via: "t/gw/out", flags: flags),
            at: "t/out/client")
    }

    @Test(arguments: ["10.0.1.12", "{ address: 10.0.1.11, state: down }, 10.0.1.12"])
    func `datagrams of a known client go to another member when theirs is down or removed`(after: String) throws {
        let first = try host(members: "10.0.1.11")
        #expect(ask(first, 53, udp).key.ipDestination == address("10.0.1.11"))
        let second = try host(members: after, first.state)
        let moved = ask(second, 53, udp)
        #expect(moved.key.ipDestination == address("10.0.1.12") && moved.verdict.beginsConnection)
        // It stays there, and is answered from there.
        let again = ask(second, 53, udp)
        #expect(again.key.ipDestination == address("10.0.1.12") && !again.verdict.beginsConnection)
        let answer = second.carry(
            second.packet(udp, "t/a/two", "10.0.1.12", 53, "203.0.113.99", 801, via: "t/gw/a"), at: "t/a/two")
        #expect(answer.talk == "203.0.113.10:53 > 203.0.113.99:801")
    }

    @Test func `datagrams leave a member that checks find dead, unless all are`() throws {
        let host = try host(members: "10.0.1.11, 10.0.1.12", monitor: true)
        let before = ask(host, 53, udp).key.ipDestination
        let known = ask(host, 53, udp)
        let other = before == address("10.0.1.11") ? "10.0.1.12" : "10.0.1.11"
        #expect(known.key.ipDestination == before && known.verdict.isCacheable)
        let pool = Wire.Tag.balance(
            DevicePath(tenant: "t", name: "web"), router: DevicePath(tenant: "t", name: "gw"))
        let identity = PoolMember(before).identity
        #expect(known.verdict.tags.contains(Wire.Tag.health(of: identity, pool: pool)), "its flow would stay")
        host.state.ill.withLock { $0 = [identity, PoolMember(address(other)).identity] }
        #expect(ask(host, 53, udp).key.ipDestination == before, "nobody is better")
        host.state.ill.withLock { $0 = [identity] }
        #expect(ask(host, 53, udp).key.ipDestination == address(other))
    }

    @Test func `a SYN on the ports of an open connection leaves a dead server, and data does not`() throws {
        let first = try host(members: "10.0.1.11, { address: 10.0.1.12, weight: 0 }")
        #expect(ask(first, 80, tcp).key.ipDestination == address("10.0.1.11"))
        let answer = first.packet(tcp, "t/a/one", "10.0.1.11", 80, "203.0.113.99", 801, via: "t/gw/a", flags: 0x12)
        _ = first.carry(answer, at: "t/a/one")
        _ = ask(first, 80, tcp, flags: 0x10)
        let second = try host(members: "{ address: 10.0.1.11, state: down }, 10.0.1.12", first.state)
        #expect(ask(second, 80, tcp, flags: 0x18).key.ipDestination == address("10.0.1.11"), "nothing new, but the old")
        #expect(ask(second, 80, tcp).key.ipDestination == address("10.0.1.12"))
    }

    @Test func `TCP to a removed server is reset, and its connection ends`() throws {
        for (destination, port) in [("203.0.113.10", UInt16(80)), ("203.0.113.1", 7), ("203.0.113.20", 22)] {
            let first = try host(members: "10.0.1.11")
            #expect(ask(first, port, tcp, to: destination).key.ipDestination == address("10.0.1.11"))
            let second = try host(members: "10.0.1.12", redirect: "10.0.1.12", floating: "10.0.1.12", first.state)
            let data = ask(second, port, tcp, to: destination, flags: 0x18)
            #expect(data.drop == .serverRemoved && !data.verdict.isCacheable, "\(destination)")
            let reset = try #require(second.answers(data.verdict).first)
            #expect(reset.talk == "\(destination):\(port) > 203.0.113.99:801" && reset.key.tcpFlags & 4 != 0)
            // The next connection from the same port finds the new server.
            #expect(ask(second, port, tcp, to: destination).key.ipDestination == address("10.0.1.12"))
            // So do datagrams.
            if port == 7 {
                #expect(ask(first, port, udp, to: destination).key.ipDestination == address("10.0.1.11"))
                #expect(ask(second, port, udp, to: destination).key.ipDestination == address("10.0.1.12"))
            }
        }
    }

    // MARK: - Machines by their own address

    @Test func `a machine with a floating address answers by the one that it was asked by`() throws {
        let host = try TestHost(Drawings.translating)
        let icmp = IPProtocol.icmp
        func ask(_ ip: UInt8, _ destination: String) -> Carried {
            let frame =
                ip == icmp
                ? host.ping("t/out/client", to: destination, via: "t/gw/out")
                : host.packet(ip, "t/out/client", "203.0.113.99", 801, destination, 22, via: "t/gw/out")
            return host.carry(frame, at: "t/out/client")
        }
        func answer(_ ip: UInt8, to port: UInt16 = 801) -> Carried {
            var frame =
                ip == icmp
                ? host.ping("t/a/two", to: "203.0.113.99", via: "t/gw/a")
                : host.packet(ip, "t/a/two", "10.0.1.12", 22, "203.0.113.99", port, via: "t/gw/a", flags: 0x12)
            if ip == icmp { frame[34] = 0 }
            return host.carry(frame, at: "t/a/two")
        }
        // Without state, until somebody asks by the other one.
        #expect(ask(udp, "203.0.113.20").key.ipDestination == address("10.0.1.12"))
        let stateless = answer(udp)
        #expect(stateless.key.ipSource == address("203.0.113.20") && stateless.verdict.translations.isEmpty)
        for ip in [tcp, udp, icmp] {
            let question = ask(ip, "10.0.1.12")
            #expect(question.key.ipDestination == address("10.0.1.12") && question.place == "t/a/two")
            #expect(answer(ip).key.ipSource == address("10.0.1.12"), "protocol \(ip)")
        }
        // Its other traffic has the floating address as before, by flows that are told of the difference.
        #expect(answer(tcp, to: 802).key.ipSource == address("203.0.113.20"))
        let first = try #require(ask(udp, "10.0.1.12").verdict.learned.first)
        #expect(first.tags.count == 2, "only the first of a machine changes its flows")
        #expect(!stateless.verdict.tags.isEmpty)
    }

    // MARK: - Sources

    @Test func `a source keeps its external port towards every destination, and shares it with no other`() throws {
        let host = try TestHost(Drawings.translating)
        for address in ["203.0.113.5", "203.0.113.6"] { host.state.lease("t/gw", IPAddress(address)!, [32]) }
        func sent(_ port: UInt16, _ destination: String, _ asked: UInt16, _ ip: UInt8) -> String {
            let key = host.carry(
                host.packet(ip, "t/a/one", "10.0.1.11", port, destination, asked, via: "t/gw/a"), at: "t/a/one"
            ).key
            return "\(key.ipSource):\(key.sourcePort)"
        }
        for ip in [udp, tcp] {
            var ports: Set<String> = []
            for source in UInt16(41_641)..<41_661 {
                let places = ["8.8.8.8", "8.8.4.4", "9.9.9.9", "1.1.1.1"].map { sent(source, $0, 3478, ip) }
                #expect(Set(places).count == 1, "\(places)")
                #expect(sent(source, "8.8.8.8", 3479, ip) == places[0])
                ports.insert(places[0])
            }
            #expect(ports.count == 20)
        }
    }
}
