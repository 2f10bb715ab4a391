// SPDX-License-Identifier: Apache-2.0
import Simulation
import TestSupport
import Testing
import Topology
import Wire

/// Addresses for machines behind a relay, which is a machine on the bridge.
@Suite struct DHCPRelayTests {
    private typealias Option = DHCPMessage.Option

    private let client = MACAddress(bits: 0x0200_0000_0011)
    private let router = MACAddress(bits: 0x0e00_0000_aa01)

    private func host(_ dhcp: String) throws -> TestHost {
        try TestHost(
            """
            tunnel: vxlan
            hosts: { h1: { address: 192.0.2.1 } }
            tenants:
              t:
                securityGroups: { closed: {} }
                bridges:
                  a:
                    subnet: 10.0.1.0/24
                    dhcp: \(dhcp)
                    ports:
                      relay: { host: h1, interface: relay, mac: "0e:00:00:00:0a:01", address: 10.0.1.11/24 }
                      any: { host: h1, interface: any, mac: "0e:00:00:00:0a:02" }
                      guarded: { host: h1, interface: guarded, mac: "0e:00:00:00:0a:03", security: [closed] }
                routers:
                  gw: { links: [{ bridge: a, mac: "0e:00:00:00:aa:01" }] }
            """)
    }

    private let two = "[{ range: 10.0.1.100-10.0.1.109 }, { subnet: 10.0.9.0/24, range: 10.0.9.100-10.0.9.109 }]"

    private func bytes(_ text: String) -> [UInt8] {
        let bits = address(text).high >> 32
        return [24, 16, 8, 0].map { UInt8(truncatingIfNeeded: bits >> UInt64($0)) }
    }

    /// A client's message as the relay sends it, and the answer, as a frame.
    private func relay(
        _ kind: DHCPMessage.Kind, _ options: [UInt8: [UInt8]], by relay: String = "10.0.1.11", _ host: TestHost
    ) throws -> [UInt8] {
        var message = DHCPMessage(kind, isRequest: true, transaction: 7, mac: client)
        message.options = options
        message.relay = try #require(address(relay).v4)
        let frame = Frame.udp(
            etherSource: host.mac("t/a/relay"), etherDestination: router, source: address(relay),
            destination: address("10.0.1.1"), sourcePort: 67, destinationPort: 67,
            data: message.encoded(options.keys.sorted(), largest: 1400))
        let carried = host.carry(frame, at: "t/a/relay")
        let answer = try #require(host.answers(carried.verdict).first)
        #expect(answer.key.ipDestination == address(relay) && answer.key.destinationPort == 67)
        return Array(answer.frame[42...])
    }

    @Test
    func `a relay gets back what it said however much there is to tell, and clients the rest where names would be`()
        throws
    {
        let host = try host(
            """
            { range: 10.0.1.100-10.0.1.109, dns: 10.0.1.53, ntp: 10.0.1.123, domain: example.org,
              search: [b1.example.org, b2.example.org, b3.example.org, b4.example.org, b5.example.org, b6.example.org],
              routes: ["10.6.0.0/16 via 10.0.1.9", "10.7.0.0/16 via 10.0.1.9", "10.8.0.0/16 via 10.0.1.9", "10.9.0.0/16 via 10.0.1.9"],
              options: ["43 \(String(repeating: "x", count: 60))"] }
            """)
        let said: [UInt8] = [1, 18] + Array("Gi1/0/24:vlan-0100".utf8) + [2, 18] + Array("sw-berlin-4f-00123".utf8)
        var asked: [UInt8: [UInt8]] = [Option.relay: said, Option.client: [1, 2, 0, 0, 0, 0, 0x11]]
        let full = try relay(.discover, asked, host)
        let offer = try #require(DHCPMessage(full))
        #expect(full.count <= 576 - 28 && full[44] != 0, "some are where the server's name would be")
        #expect(offer.options[Option.relay] == said && offer.options[Option.client] == asked[Option.client])
        let all = [1, 3, 6, 15, 26, 42, 43, 51, 54, 58, 59, 61, 82, 119, 121] as Set<UInt8>
        #expect(Set(offer.options.keys) == all)
        // With room for all of it names' fields stay as they are.
        asked[Option.largest] = [5, 220]
        let long = try relay(.discover, asked, host)
        #expect(long[44..<236].allSatisfy { $0 == 0 } && DHCPMessage(long)?.options == offer.options)
        // iPXE would take options there for a file's name. What it asks for is not what is left out.
        asked[Option.largest] = nil
        asked[Option.vendorClass] = Array("PXEClient:Arch:00007".utf8)
        asked[Option.wanted] = [1, 3, 6, 42, 58, 59]
        let firmware = try relay(.discover, asked, host)
        let plain = try #require(DHCPMessage(firmware))
        #expect(firmware[44..<236].allSatisfy { $0 == 0 } && plain.options[Option.relay] == said)
        #expect(plain.options[59] != nil && plain.options[Option.search] == nil)
    }

    @Test func `a relay says by link selection which network its clients are in`() throws {
        let host = try host(two)
        let link: [UInt8] = [5, 4] + bytes("10.0.9.0")
        // By its own address it would be the other network, or none.
        for own in ["10.0.1.11", "192.0.2.77"] {
            let offer = try #require(DHCPMessage(try relay(.discover, [Option.relay: link], by: own, host)))
            #expect("\(offer.yourAddress)".hasPrefix("10.0.9.10") && offer.options[Option.relay] == link)
        }
        // It goes ahead of what the client says, which goes ahead of the relay's address.
        let other = bytes("10.0.1.0")
        let both = try relay(.discover, [Option.relay: link, Option.subnetSelection: other], host)
        #expect("\(try #require(DHCPMessage(both)).yourAddress)".hasPrefix("10.0.9.10"))
        let own = try #require(
            DHCPMessage(try relay(.discover, [Option.subnetSelection: bytes("10.0.9.0")], host)))
        #expect("\(own.yourAddress)".hasPrefix("10.0.9.10"))
        #expect(own.options[Option.subnetSelection] == bytes("10.0.9.0"))
    }

    @Test func `a relay may stand in for the server`() throws {
        let host = try host(two)
        let said: [UInt8] = [11, 4] + bytes("10.0.1.11")
        let offer = try #require(DHCPMessage(try relay(.discover, [Option.relay: said], host)))
        #expect(offer.options[Option.server] == bytes("10.0.1.11"))
        let request = [
            Option.relay: said, Option.server: bytes("10.0.1.11"),
            Option.requestedAddress: bytes("\(offer.yourAddress)"),
        ]
        let ack = try #require(DHCPMessage(try relay(.request, request, host)))
        #expect(ack.kind == .ack && ack.options[Option.server] == bytes("10.0.1.11"))
    }

    @Test func `a machine chooses among its bridge's networks, unless it is in security groups`() throws {
        let host = try host(two)
        func ask(at port: String, relay: UInt32 = 0) -> Verdict {
            var message = DHCPMessage(.discover, isRequest: true, transaction: 7, mac: host.mac(port))
            message.options = [Option.subnetSelection: bytes("10.0.9.0")]
            message.relay = IPv4Address(bits: relay)
            return host.send(
                Frame.udp(
                    etherSource: host.mac(port), etherDestination: .broadcast, source: address("0.0.0.0"),
                    destination: address("255.255.255.255"), sourcePort: 68, destinationPort: 67,
                    data: message.encoded([Option.subnetSelection])), at: port)
        }
        func offered(_ verdict: Verdict) throws -> DHCPMessage {
            try #require(host.answers(verdict).first.flatMap { DHCPMessage(Array($0.frame[42...])) })
        }
        let free = try offered(ask(at: "t/a/any"))
        #expect("\(free.yourAddress)".hasPrefix("10.0.9.10") && free.options[Option.subnetSelection] != nil)
        let guarded = try offered(ask(at: "t/a/guarded"))
        #expect("\(guarded.yourAddress)".hasPrefix("10.0.1.10") && guarded.options[Option.subnetSelection] == nil)
        #expect(ask(at: "t/a/guarded", relay: 0x0a00_0901).drop == .spoofedMAC, "nor is it a relay")
    }
}
