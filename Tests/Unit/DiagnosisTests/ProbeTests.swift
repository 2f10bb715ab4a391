// SPDX-License-Identifier: Apache-2.0
import Testing
import Topology
import Wire

@testable import Diagnosis

struct ProbeTests {
    private let header: [UInt8] = [0x45] + [UInt8](repeating: 0, count: 11) + [192, 0, 2, 1, 192, 0, 2, 2]

    @Test(arguments: [Carrier.datagram, .vxlan, .gre], [128, 1500, 65_535])
    func `a probe has its size, and is read from its first bytes`(carrier: Carrier, size: Int) throws {
        let probe = Probe(nonce: .max, size: size)
        let packet = header + probe.bytes(carrier, .ipv4, ports: (7420, 7420))
        #expect(packet.count == size)
        let read = try #require(Probe.read(Array(packet.prefix(128)), ipProtocol: carrier.ipProtocol, .ipv4))
        #expect(read.probe == probe && read.source == IPv4Address("192.0.2.1"))
        #expect(Probe.read(Array(packet.prefix(50)), ipProtocol: carrier.ipProtocol, .ipv4) == nil)
    }

    @Test func `probes have the tunnel key that leads to no machine`() {
        #expect(Probe.tunnelKey == TunnelKeys.probe)
    }

    @Test func `an echo counts as a reply only`() {
        var echo = Probe(nonce: 7, size: 129).bytes(.ping, .ipv4, ports: (0, 0))
        #expect(echo.withUnsafeBytes { InternetChecksum.of($0) } == 0)
        #expect(Probe.read(header + echo, ipProtocol: IPProtocol.icmp, .ipv4) == nil)
        echo[0] = 0
        #expect(Probe.read(header + echo, ipProtocol: IPProtocol.icmp, .ipv4)?.probe.size == 129)
    }

    /// The result of a search on a path that loses all probes of some rounds.
    private func search(full: Int, limit: Int, losing isLost: (Int) -> Bool = { _ in false }) -> (
        size: Int, rounds: Int
    ) {
        var search = SizeSearch(full: full)
        var largest = 0
        var rounds = 0
        while !search.isFinished {
            #expect(search.sizes.count <= SizeSearch.roundLimit)
            if !isLost(rounds) { largest = max(largest, search.sizes.last { $0 <= limit } ?? 0) }
            search.note(largest: largest)
            rounds += 1
        }
        return (search.passed, rounds)
    }

    @Test func `a search finds the exact size in few rounds, and a healthy path in one`() {
        #expect(search(full: 1500, limit: 9000) == (1500, 1))
        #expect(search(full: 1500, limit: 0) == (0, SizeSearch.patience))
        for limit in [128, 576, 1279, 1400, 1499, 8999, 65_534] {
            let found = search(full: 65_535, limit: limit)
            #expect(found.size == limit && found.rounds <= 9 + SizeSearch.patience)
        }
    }

    @Test func `lost rounds don't make a path look narrow`() {
        #expect(search(full: 1500, limit: 1500) { $0 < 3 }.size == 1500)
        #expect(search(full: 1500, limit: 1400) { $0 % 4 != 3 }.size == 1400)
    }

    @Test func `dates and tables of sockets are read`() {
        #expect(HostTexts.seconds(ofHTTPDate: "Sun, 06 Nov 1994 08:49:37 GMT") == 784_111_777)
        #expect(HostTexts.seconds(ofHTTPDate: "Tue, 29 Feb 2000 00:00:00 GMT") == 951_782_400)
        #expect(HostTexts.seconds(ofHTTPDate: "yesterday") == nil)
        #expect(HostTexts.seconds(ofHTTPDate: "Sun, 06 Nov 1994 08:49:37 CET") == nil)
        let table = """
              sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode
               0: 00000000:1CFC 00000000:0000 0A 00000000:00000000 00:00000000 00000000     0        0 41 1
               1: 010200C0:1CFC 020200C0:9C40 06 00000000:00000000 00:00000000 00000000     0        0 0 1
               2: 010200C0:9C40 020200C0:1CFC 01 00000000:00000000 00:00000000 00000000     0        0 43 1
            """
        #expect(HostTexts.inodes(atPort: 7420, isTCP: true, in: table) == ["41"])
    }
}
