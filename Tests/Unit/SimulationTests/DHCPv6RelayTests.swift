// SPDX-License-Identifier: Apache-2.0
import Simulation
import TestSupport
import Testing
import Topology
import Wire

/// IPv6 addresses for machines behind a relay, which is a machine on the bridge.
@Suite struct DHCPv6RelayTests {
    private typealias Option = DHCPv6Message.Option

    private func host() throws -> TestHost {
        try TestHost(
            """
            tunnel: vxlan
            hosts: { h1: { address: 192.0.2.1 } }
            tenants:
              t:
                securityGroups: { closed: {} }
                bridges:
                  a:
                    subnet: "fd00:1::/64"
                    dhcp:
                      - { range: "fd00:1::100-fd00:1::1ff" }
                      - { subnet: "fd00:9::/64", range: "fd00:9::100-fd00:9::1ff", hosts: ["02:00:00:00:00:07 fd00:9::7"] }
                    ports:
                      relay: { host: h1, interface: relay, mac: "0e:00:00:00:0a:01", address: "fd00:1::11/64" }
                      other: { host: h1, interface: other, mac: "0e:00:00:00:0a:02" }
                      guarded: { host: h1, interface: guarded, mac: "0e:00:00:00:0a:03", security: [closed] }
            """)
    }

    private func message(_ kind: DHCPv6Message.Kind, _ association: DHCPv6Message.Association) -> DHCPv6Message {
        var message = DHCPv6Message(kind, transaction: 0xabcdef)
        message.options[Option.client] = [0, 2, 0, 0, 0, 1]
        message.associations = [association]
        return message
    }

    /// Bytes of a relay's message ahead of the client's.
    private func head(_ kind: UInt8, link: String, peer: String, count: Int) -> [UInt8] {
        var out: [UInt8] = [kind, 0]
        for address in [address(link), address(peer)] {
            out.append(network: address.high)
            out.append(network: address.low)
        }
        return out + [0, 18, 0, 4, 3, 0, 0, 0, 0, 9, UInt8(count >> 8), UInt8(count & 0xff)]
    }

    /// Sends a message as a relay does that is not told where servers are.
    private func forward(
        _ message: DHCPv6Message, link: String, peer: String = "fe80::1234", _ host: TestHost,
        at port: String = "t/a/relay"
    ) -> Carried {
        let data = message.encoded()
        let servers = DHCPv6Message.siteServers
        return host.carry(
            Frame.udp(
                etherSource: host.mac(port), etherDestination: .multicast(for: servers),
                source: port == "t/a/relay" ? address("fd00:1::11") : IPAddress(.linkLocal(for: host.mac(port))),
                destination: IPAddress(servers), sourcePort: port == "t/a/relay" ? 547 : 546, destinationPort: 547,
                data: head(12, link: link, peer: peer, count: data.count) + data), at: port)
    }

    /// What a client is told behind its relay.
    private func answer(
        _ message: DHCPv6Message, link: String, peer: String = "fe80::1234", _ host: TestHost
    ) throws -> DHCPv6Message {
        let carried = forward(message, link: link, peer: peer, host)
        let answer = try #require(host.answers(carried.verdict).first)
        #expect(answer.place == "t/a/relay" && checksumFaults(answer.frame) == [])
        #expect(answer.key.ipDestination == address("fd00:1::11") && answer.key.destinationPort == 547)
        let data = Array(answer.frame[62...])
        let head = head(13, link: link, peer: peer, count: data.count - 46)
        #expect(Array(data.prefix(46)) == head, "the relay's own fields come back")
        return try #require(DHCPv6Message(Array(data.dropFirst(46))))
    }

    @Test func `a relay's clients get addresses of the link that it names`() throws {
        let host = try host()
        let offer = try answer(message(.solicit, .init(id: 1)), link: "fd00:9::1", host)
        let own = try #require(offer.associations.first?.addresses.first?.address)
        #expect(offer.kind == .advertise && "\(own)".hasPrefix("fd00:9::1"))
        var request = message(.request, .init(id: 1))
        request.associations = offer.associations
        request.options[Option.server] = offer.options[Option.server]
        let reply = try answer(request, link: "fd00:9::1", host)
        #expect(reply.kind == .reply && reply.associations == offer.associations)
        // The same machine on another link learns that its address is of no use there.
        let moved = try answer(message(.confirm, offer.associations[0]), link: "fd00:1::1", host)
        #expect(moved.options[Option.status] == DHCPv6Message.status(.notOnLink))
        // One within the bridge's own link names none.
        let near = try answer(message(.solicit, .init(id: 2)), link: "::", host)
        #expect("\(try #require(near.associations.first?.addresses.first?.address))".hasPrefix("fd00:1::1"))
    }

    @Test func `a machine with an address by its MAC gets it behind a relay`() throws {
        let offer = try answer(
            message(.solicit, .init(id: 1)), link: "fd00:9::1", peer: "fe80::ff:fe00:7", try host())
        #expect(offer.associations.first?.addresses.first?.address == IPv6Address("fd00:9::7"))
    }

    @Test func `other servers get what is for networks of theirs, and a machine in security groups is no relay`() throws
    {
        let host = try host()
        let far = forward(message(.solicit, .init(id: 1)), link: "fd00:77::1", host)
        #expect(host.answers(far.verdict).isEmpty && host.outputs(far.verdict) == ["t/a/other"])
        let guarded = forward(message(.solicit, .init(id: 1)), link: "fd00:9::1", host, at: "t/a/guarded")
        #expect(guarded.drop == .spoofedMAC)
    }
}
