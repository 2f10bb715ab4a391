// SPDX-License-Identifier: Apache-2.0
import TestSupport
import Testing
import Wire

@Suite struct DHCPMessageTests {
    private typealias Option = DHCPMessage.Option

    private func message(_ options: [UInt8: [UInt8]]) -> DHCPMessage {
        var message = DHCPMessage(.ack, isRequest: false, transaction: 7, mac: MACAddress(bits: 0x0200_0000_0011))
        message.yourAddress = IPv4Address(bits: 0x0a00_0164)
        message.clientAddress = IPv4Address(bits: 0x0a00_0165)
        message.relay = IPv4Address(bits: 0x0a00_0101)
        message.bootServer = IPv4Address(bits: 0x0a00_0145)
        message.isBroadcast = true
        message.options = options
        return message
    }

    @Test func `what is written is read, in parts where one is too long, and is never shorter than clients take`() {
        let short = message([Option.router: [10, 0, 1, 1], Option.server: [10, 0, 1, 2]])
        let bytes = short.encoded([Option.server, Option.router])
        #expect(bytes.count == 300 && DHCPMessage(bytes) == short)
        #expect(Array(bytes[240..<255]) == [53, 1, 5, 54, 4, 10, 0, 1, 2, 3, 4, 10, 0, 1, 1])
        let long = message([Option.search: (0..<600).map { UInt8($0 & 0xff) }, 43: [1]])
        #expect(DHCPMessage(long.encoded([Option.search, 43], largest: 1400)) == long)
        // What finds no room is left out, and what is smaller goes.
        #expect(DHCPMessage(long.encoded([Option.search, 43]))?.options == [43: [1]])
        #expect(long.encoded([Option.search, 43], largest: 1000).count <= 1000 - 28)
    }

    @Test func `options go on where the names of file and server would be`() {
        var bytes = message([:]).encoded([])
        bytes.replaceSubrange(243..., with: [52, 1, 3, 255])
        bytes.replaceSubrange(108..<114, with: [15, 3, 97, 46, 98, 255])
        bytes.replaceSubrange(44..<49, with: [43, 1, 9, 255, 0])
        #expect(DHCPMessage(bytes)?.options == [15: [97, 46, 98], 43: [9]])
    }

    @Test func `options without room go to the fields for names, and a relay's is the last option`() {
        func bytes(_ count: Int) -> [UInt8] { (0..<count).map { UInt8($0 & 0xff) } }
        let full = message([
            Option.client: bytes(7), Option.relay: bytes(40), Option.search: bytes(200), 43: bytes(50),
            Option.domain: bytes(60), 66: bytes(40),
        ])
        let order = [Option.client, Option.relay, Option.search, 43, Option.domain, 66]
        let written = full.encoded(order, mayOverload: true)
        #expect(DHCPMessage(written) == full)
        #expect(Array(written[240..<246]) == [53, 1, 5, 52, 1, 3])
        #expect(written.count <= 576 - 28 && written.last == 255 && written.suffix(43).starts(with: [82, 40]))
        #expect(DHCPMessage(full.encoded(order))?.options[43] == nil, "only where it is allowed")
    }

    @Test func `the name of a boot file stays where it is when other fields are full`() {
        let full = message([
            Option.search: [UInt8](repeating: 1, count: 200), 43: [UInt8](repeating: 2, count: 90),
            Option.domain: [UInt8](repeating: 97, count: 30), Option.bootFile: Array("pxelinux.0".utf8),
        ])
        let written = full.encoded([Option.search, 43, Option.domain, Option.bootFile], mayOverload: true)
        #expect(DHCPMessage(written) == full && Array(written[240..<246]) == [53, 1, 5, 52, 1, 2])
        #expect(written[108..<120] == ArraySlice("pxelinux.0\0\0".utf8))
    }

    @Test func `a relay's sub-options are read, and only of a relayed message`() {
        var relayed = message([
            Option.relay: [1, 2, 9, 9, 5, 4, 10, 0, 9, 0, 11, 4, 10, 0, 1, 3], Option.subnetSelection: [10, 0, 7, 0],
        ])
        #expect(relayed.relayed(.link) == IPv4Address(bits: 0x0a00_0900))
        #expect(relayed.relayed(.server) == IPv4Address(bits: 0x0a00_0103))
        #expect(relayed.address(Option.subnetSelection) == IPv4Address(bits: 0x0a00_0700))
        for wrong: [UInt8] in [[5], [5, 4, 10, 0], [5, 2, 10, 0], [1, 9, 5, 4, 10, 0, 9, 0], []] {
            relayed.options[Option.relay] = wrong
            #expect(relayed.relayed(.link) == nil, "\(wrong)")
        }
        relayed.options[Option.relay] = [5, 4, 10, 0, 9, 0]
        relayed.relay = IPv4Address(bits: 0)
        #expect(relayed.relayed(.link) == nil)
    }

    @Test func `what is cut off, or no message of DHCP over Ethernet, is none`() {
        let good = message([Option.router: [10, 0, 1, 1]]).encoded([Option.router])
        #expect(DHCPMessage(good) != nil)
        for (place, value) in [(0, UInt8(3)), (1, 6), (2, 16), (236, 0), (242, 9), (241, 2)] {
            var bad = good
            bad[place] = value
            #expect(DHCPMessage(bad) == nil, "\(place)")
        }
        for length in 0..<247 { #expect(DHCPMessage(Array(good[..<length])) == nil || length >= 243) }
        #expect(DHCPMessage(Array(good[..<246])) == nil, "an option that is cut off")
    }

    @Test func `any bytes are read without a trap`() {
        var random = SeededRandom(seed: SeededRandom.seed)
        let good = message([Option.router: [10, 0, 1, 1], Option.search: [UInt8](repeating: 7, count: 300)]).encoded(
            [Option.router, Option.search], largest: 1400)
        for _ in 0..<20_000 {
            var bytes = good
            for _ in 0..<Int.random(in: 1...8, using: &random) {
                bytes[Int.random(in: 0..<bytes.count, using: &random)] = UInt8.random(in: 0...255, using: &random)
            }
            bytes.removeLast(Int.random(in: 0...60, using: &random))
            if let read = DHCPMessage(bytes) {
                _ = read.encoded(read.options.keys.sorted(), largest: 1400)
                _ = (read.encoded(read.options.keys.sorted(), mayOverload: true), read.relayed(.link))
            }
        }
    }
}
