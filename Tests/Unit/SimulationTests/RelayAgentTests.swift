// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Simulation
import TestSupport
import Testing
import Topology
import Wire

/// A router's port that relays DHCP to servers in other networks.
@Suite struct RelayAgentTests {
    private static let drawing = """
        tunnel: vxlan
        hosts: { h1: { address: 192.0.2.1 }, h2: { address: 192.0.2.2 } }
        tenants:
          t:
            securityGroups: { closed: {} }
            bridges:
              a:
                subnet: [10.0.1.0/24, "fd00:1::/64"]
                ra: true
                ports:
                  client: { host: h1, interface: client, mac: "0e:00:00:00:0a:01" }
                  guarded: { host: h1, interface: guarded, mac: "0e:00:00:00:0a:02", security: [closed] }
              b:
                subnet: [10.0.2.0/24, "fd00:2::/64"]
                ports:
                  one: { host: h2, interface: one, mac: "0e:00:00:00:0b:01", address: [10.0.2.11/24, "fd00:2::11/64"] }
                  two: { host: h2, interface: two, mac: "0e:00:00:00:0b:02", address: 10.0.2.12/24 }
            routers:
              gw:
                links: [{ bridge: a }, { bridge: b }]
                ports:
                  lan: { host: h1, interface: lan, address: 10.0.3.1/24 }
        """
    private let client = MACAddress(bits: 0x0e00_0000_0a01)
    private let guarded = MACAddress(bits: 0x0e00_0000_0a02)

    private func topology(_ servers: [String], at port: String = "t/gw/a") throws -> Topology {
        var topology = try draw(Self.drawing)
        let path = try #require(PortPath(port))
        topology.ports[path]?.dhcpRelay = servers.map(address)
        return topology
    }

    private func host(_ name: String = "h1", _ servers: [String] = ["10.0.2.11", "10.0.2.12", "fd00:2::11"]) throws
        -> TestHost
    {
        TestHost(topology: try topology(servers), state: TableState(), host: name)
    }

    private func message(_ kind: DHCPMessage.Kind = .discover, _ change: (inout DHCPMessage) -> Void = { _ in })
        -> [UInt8]
    {
        var message = DHCPMessage(kind, isRequest: kind == .discover, transaction: 7, mac: client)
        message.options = [61: [1, 2, 3], 224: [9]]
        if kind != .discover { message.relay = IPv4Address(bits: 0x0a00_0101) }
        if kind == .offer { message.yourAddress = IPv4Address(bits: 0x0a00_0164) }
        change(&message)
        return message.encoded([224, 61, 82])
    }

    private func broadcast(_ data: [UInt8], from mac: MACAddress? = nil, to port: UInt16 = 67) -> [UInt8] {
        Frame.udp(
            etherSource: mac ?? client, etherDestination: .broadcast, source: address("0.0.0.0"),
            destination: address("255.255.255.255"), sourcePort: 68, destinationPort: port, data: data)
    }

    private func reply(_ data: [UInt8], from source: String = "10.0.2.11", _ host: TestHost) -> Verdict {
        let family = address(source).family
        let frame = Frame.udp(
            etherSource: host.mac("t/b/one"), etherDestination: host.mac("t/gw/b"), source: address(source),
            destination: address(family == .ipv4 ? "10.0.1.1" : "fd00:1::1"), sourcePort: DHCPRelayAgent.port(family),
            destinationPort: DHCPRelayAgent.port(family), data: data)
        return host.send(frame, at: "t/b/one")
    }

    @Test func `each server gets the request with the relay's address and the client's port, and nothing else changed`()
        throws
    {
        let host = try host()
        let verdict = host.send(broadcast(message()), at: "t/a/client")
        let sent = host.answers(verdict)
        #expect(!verdict.isCacheable)
        #expect(sent.map(\.talk) == ["10.0.1.1:67 > 10.0.2.11:67", "10.0.1.1:67 > 10.0.2.12:67"])
        #expect(sent.map(\.place) == ["h2 t/b/one", "h2 t/b/two"])
        var expected = message {
            $0.relay = IPv4Address(bits: 0x0a00_0101)
            $0.options[82] = [1, 10] + Array("t/a/client".utf8)
        }
        expected[3] = 1
        for one in sent { #expect(Array(one.frame.dropFirst(42)) == expected && checksumFaults(one.frame).isEmpty) }
    }

    @Test func `machines in the client's network still hear its request`() throws {
        let host = try host()
        let verdict = host.send(broadcast(message { $0.mac = guarded }, from: guarded), at: "t/a/guarded")
        #expect(host.outputs(verdict) == ["t/a/client"] && verdict.packets.count == 2)
    }

    @Test func `a host that never saw the request delivers the reply, without option 82`() throws {
        let host = try host("h2")
        let sent = try #require(host.answers(reply(message(.offer) { $0.options[82] = [1, 1, 7] }, host)).first)
        #expect(sent.talk == "10.0.1.1:67 > 10.0.1.100:68" && sent.place == "h1 t/a/client")
        #expect(Array(sent.frame.dropFirst(42)) == message(.offer))
        #expect(host.answers(reply(message(.offer) { $0.mac = guarded }, host)).map(\.place) == ["h1 t/a/guarded"])
    }

    @Test func `replies are broadcast only if the client asks for that or is refused`() throws {
        let host = try host("h2")
        let had = IPv4Address(bits: 0x0a00_0107)
        for (data, destination) in [
            (message(.offer) { $0.isBroadcast = true }, "255.255.255.255"),
            (message(.nak) { $0.clientAddress = had }, "255.255.255.255"),
            (message(.ack) { $0.clientAddress = had }, "10.0.1.7"),
        ] {
            #expect(host.answers(reply(data, host)).map(\.talk) == ["10.0.1.1:67 > \(destination):68"])
        }
    }

    @Test func `replies of other servers, and for other relays, are dropped`() throws {
        let host = try host("h2")
        #expect(reply(message(.offer), from: "10.0.2.66", host).drop == .notRelayed)
        #expect(reply(message(.offer) { $0.relay = IPv4Address(bits: 9) }, host).drop == .notRelayed)
    }

    @Test func `forged and looping requests aren't relayed, and the trace says why`() throws {
        let host = try host()
        var tired = message()
        tired[3] = 17
        let cases: [([UInt8], String, DHCPRelayAgent.Refusal)] = [
            (message { $0.options[82] = [1, 1, 7] }, "t/a/client", .forgedOption),
            (message { $0.relay = IPv4Address(bits: 0x0a00_0101) }, "t/a/client", .loop),
            (tired, "t/a/client", .loop), (message(.offer), "t/a/client", .malformed),
            (message(), "t/a/guarded", .forOthers),
            (message { ($0.mac, $0.relay) = (guarded, IPv4Address(bits: 9)) }, "t/a/guarded", .forOthers),
        ]
        for (data, port, refusal) in cases {
            let verdict = host.send(broadcast(data, from: host.mac(port)), at: port)
            #expect(verdict.packets.isEmpty && verdict.trace.contains { $0.text.hasSuffix(refusal.rawValue) })
        }
    }

    @Test func `another relay's request only counts a hop`() throws {
        let host = try host()
        var data = message { ($0.relay, $0.options[82]) = (IPv4Address(bits: 0x0a09_0001), [1, 1, 7]) }
        let sent = try #require(host.answers(host.send(broadcast(data), at: "t/a/client")).first)
        data[3] = 1
        #expect(Array(sent.frame.dropFirst(42)) == data)
    }

    @Test func `a request waits for a server's MAC, and is dropped without a route`() throws {
        let host = try host("h1", ["10.0.2.99", "198.51.100.1"])
        let verdict = host.send(broadcast(message()), at: "t/a/client")
        let sent = host.answers(verdict)
        #expect(sent.first?.verdict.wait?.address == address("10.0.2.99") && sent.last?.drop == .noRoute)
        #expect(verdict.trace.contains { $0.text.hasSuffix("no route to 198.51.100.1") })
    }

    @Test func `a port that is bound to an interface relays, too`() throws {
        let host = TestHost(topology: try topology(["10.0.2.11"], at: "t/gw/lan"), state: TableState())
        let sent = host.answers(host.send(broadcast(message()), at: "t/gw/lan"))
        #expect(sent.map(\.talk) == ["10.0.3.1:67 > 10.0.2.11:67"])
    }

    @Test func `no flow swallows requests, when the relay is added or later`() throws {
        let (old, new) = (try topology([]), try topology(["10.0.2.11"]))
        let before = TestHost(topology: old, state: TableState())
        let difference = TopologyDifference(from: old, to: new)
        let request = broadcast(message())
        #expect(!difference.tags(from: old, to: new).isDisjoint(with: before.send(request, at: "t/a/client").tags))
        let after = TestHost(Fabric(new, after: before.fabric, difference), TableState())
        #expect(after.send(request, at: "t/a/client").packets.count == 1)
        let other = after.send(broadcast([1], to: 137), at: "t/a/client")
        #expect(other.isCacheable && other.mask.includes(.destinationPort))
        let removed = TestHost(Fabric(old, after: after.fabric, TopologyDifference(from: new, to: old)), TableState())
        #expect(removed.send(request, at: "t/a/client").packets.isEmpty)
    }

    @Test func `a message of DHCPv6 is wrapped for the server, and the reply is unwrapped for the client`() throws {
        let (near, far) = (try host(), try host("h2"))
        let solicit = Frame.udp(
            etherSource: client, etherDestination: .multicast(for: DHCPv6Message.servers), source: address("fe80::77"),
            destination: IPAddress(DHCPv6Message.servers), sourcePort: 546, destinationPort: 547, data: [1, 0, 0, 7])
        let sent = near.answers(near.send(solicit, at: "t/a/client"))
        try #require(sent.map(\.talk) == ["[fd00:1::1]:547 > [fd00:2::11]:547"])
        let relays = try #require(DHCPv6Relays(Array(sent[0].frame.dropFirst(62))))
        #expect(relays.message == [1, 0, 0, 7] && relays.clientMAC == client && relays.link == address("fd00:1::1").v6)

        let verdict = reply(relays.encoded([2, 0, 0, 7]), from: "fd00:2::11", far)
        #expect(far.answers(verdict).first?.verdict.wait?.address == address("fe80::77"))
        far.state.learn(.neighbor(address("fe80::77"), mac: client, port: far.fabric.tag(far.port("t/gw/a"))))
        let got = try #require(far.answers(verdict).first)
        #expect(got.talk == "[\(IPv6Address.linkLocal(for: far.mac("t/gw/a")))]:547 > [fe80::77]:546")
        #expect(got.place == "h1 t/a/client" && got.frame.dropFirst(62) == [2, 0, 0, 7])
    }

    @Test(arguments: ["10.0.1.1", "fd00:1::1"])
    func `damaged messages never trap`(own: String) throws {
        var random = SeededRandom(seed: SeededRandom.seed)
        let agent = DHCPRelayAgent(address: address(own))
        let sender = DHCPRelayAgent.Sender(mac: client, address: address(own), port: "p", mayActForOthers: true)
        let relayed = try agent.forward(message(), from: sender)
        for whole in [message(), relayed, [relayed[0] + 1] + relayed.dropFirst()] {
            for length in 0...whole.count {
                var bytes = Array(whole.prefix(length))
                if let place = bytes.indices.randomElement(using: &random) { bytes[place] = random.next() }
                _ = (try? agent.forward(bytes, from: sender), try? agent.deliver(bytes))
            }
        }
    }

    @Test func `settings that can't work are refused`() throws {
        #expect(try topology(["10.0.2.11", "2001:db8::1"]).problems().isEmpty)
        let cases: [([String], String, String)] = [
            (["10.0.2.11"], "t/a/client", "ports of bridges"), (["10.0.2.11", "10.0.2.11"], "t/gw/a", "twice"),
            (["255.255.255.255"], "t/gw/a", "can't be routed"), (["fe80::1"], "t/gw/a", "can't be routed"),
            (["10.0.1.5"], "t/gw/a", "own network"), (["fd00:2::11"], "t/gw/lan", "IPv6 address of the port"),
            ((1...9).map { "10.0.2.\($0)" }, "t/gw/a", "9 servers"),
        ]
        for (servers, port, reason) in cases {
            #expect(
                try topology(servers, at: port).problems().map { $0.reason.hasSuffix(reason) } == [true], "\(reason)")
        }
    }
}
