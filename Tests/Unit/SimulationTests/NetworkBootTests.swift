// SPDX-License-Identifier: Apache-2.0
import TestSupport
import Testing
import Topology
import Wire

/// What firmware is told that boots over the network.
@Suite struct NetworkBootTests {
    private func host(_ dhcp: String) throws -> TestHost {
        try TestHost(
            """
            tunnel: vxlan
            hosts: { h1: { address: 192.0.2.1 } }
            tenants:
              t:
                bridges:
                  a:
                    subnet: [10.0.1.0/24, "fd00:1::/64"]
                    dhcp: \(dhcp)
                    ports:
                      vm: { host: h1, interface: vm, mac: "0e:00:00:00:0a:01", address: [10.0.1.11/24, "fd00:1::11/64"] }
            """)
    }

    /// The offer to a client of a vendor class.
    private func offer(_ dhcp: String, to vendor: String) throws -> DHCPMessage {
        let host = try host(dhcp)
        let mac = host.mac("t/a/vm")
        var message = DHCPMessage(.discover, isRequest: true, transaction: 7, mac: mac)
        message.options[DHCPMessage.Option.vendorClass] = Array(vendor.utf8)
        let verdict = host.send(
            Frame.udp(
                etherSource: mac, etherDestination: .broadcast, source: address("0.0.0.0"),
                destination: address("255.255.255.255"), sourcePort: 68, destinationPort: 67,
                data: message.encoded([DHCPMessage.Option.vendorClass])), at: "t/a/vm")
        return try #require(host.answers(verdict).first.flatMap { DHCPMessage(Array($0.frame[42...])) })
    }

    @Test func `UEFI that boots by HTTP is answered as such, if there is a URL for it`() throws {
        let client = "HTTPClient:Arch:00016:UNDI:003001"
        let url = "http://10.0.1.69/grub.efi"
        let offered = try offer("{ bootFile: \"\(url)\" }", to: client)
        #expect(offered.options[DHCPMessage.Option.vendorClass] == Array("HTTPClient".utf8))
        #expect(offered.options[DHCPMessage.Option.bootFile] == Array(url.utf8))
        let file = try offer("{ bootFile: grub.efi, bootServer: 10.0.1.69 }", to: client)
        #expect(file.options[DHCPMessage.Option.vendorClass] == nil)
        let own = try offer("{ bootFile: \"\(url)\", options: [\"60 HTTPClient:mine\"] }", to: client)
        #expect(own.options[DHCPMessage.Option.vendorClass] == Array("HTTPClient:mine".utf8))
    }

    @Test func `PXE clients get a file and its server, and no vendor class that would have them ask port 4011`() throws
    {
        let offered = try offer("{ bootFile: grub.efi, bootServer: 10.0.1.69 }", to: "PXEClient:Arch:00007:UNDI:003016")
        #expect(offered.options[DHCPMessage.Option.vendorClass] == nil)
        #expect("\(offered.bootServer)" == "10.0.1.69")
        #expect(offered.options[DHCPMessage.Option.bootFile] == Array("grub.efi".utf8))
    }

    @Test func `UEFI that boots by HTTP and IPv6 is answered as such`() throws {
        func answer(_ vendor: String) throws -> DHCPv6Message {
            let host = try host("{ subnet: \"fd00:1::/64\", bootFile: \"http://[fd00:1::69]/grub.efi\" }")
            let mac = host.mac("t/a/vm")
            var message = DHCPv6Message(.solicit, transaction: 7)
            message.options[DHCPv6Message.Option.client] = DHCPv6Message.identifier(mac)
            message.options[DHCPv6Message.Option.vendorClass] =
                [0, 0, 1, 87, 0, UInt8(vendor.utf8.count)] + vendor.utf8
            message.associations = [.init(id: 1)]
            let verdict = host.send(
                Frame.udp(
                    etherSource: mac, etherDestination: .multicast(for: DHCPv6Message.servers),
                    source: IPAddress(.linkLocal(for: mac)), destination: IPAddress(DHCPv6Message.servers),
                    sourcePort: 546, destinationPort: 547, data: message.encoded()), at: "t/a/vm")
            return try #require(host.answers(verdict).first.flatMap { DHCPv6Message(Array($0.frame[62...])) })
        }
        let http = try answer("HTTPClient:Arch:00016:UNDI:003001").options[DHCPv6Message.Option.vendorClass]
        #expect(http == [0, 0, 1, 87, 0, 10] + Array("HTTPClient".utf8))
        #expect(try answer("PXEClient:Arch:00007").options[DHCPv6Message.Option.vendorClass] == nil)
    }
}
