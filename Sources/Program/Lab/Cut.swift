// SPDX-License-Identifier: Apache-2.0
import Wire

/// A loss of packets from one host to another, as a firewall or a bad switch port causes it.
package struct Cut: Codable, Hashable, Sendable {
    /// Packets of one protocol, or to one port.
    package enum Traffic: Codable, Hashable, Sendable {
        case tcp(UInt16)
        case udp(UInt16)
        case gre

        /// Reads `tcp/7420`, `udp/7420` or `gre`.
        package init?(_ text: String) {
            let words = text.lowercased().split(separator: "/", omittingEmptySubsequences: false)
            let port = words.count == 2 ? UInt16(words[1]).flatMap { $0 == 0 ? nil : $0 } : nil
            switch (words[0], port) {
            case ("tcp", let port?): self = .tcp(port)
            case ("udp", let port?): self = .udp(port)
            case ("gre", _) where words.count == 1: self = .gre
            default: return nil
            }
        }
    }

    /// Cuts towards one host, at most. Their filter must fit into the kernel's 4,096 instructions.
    package static let mostToHost = 256

    package var from: String
    package var to: String
    /// `nil`: all packets.
    package var traffic: Traffic?
    /// Only longer IP packets are lost; `nil`: those of any length.
    package var mtu: UInt16?

    package init(from: String, to: String, traffic: Traffic?, mtu: UInt16?) {
        self.from = from
        self.to = to
        self.traffic = traffic
        self.mtu = mtu
    }
}

extension Cut: CustomStringConvertible {
    package var description: String {
        let packets =
            switch traffic {
            case .tcp(let port): "packets to tcp/\(port)"
            case .udp(let port): "packets to udp/\(port)"
            case .gre: "GRE packets"
            case nil: "packets"
            }
        return "\(packets) from \(from) to \(to)" + (mtu.map { " above \($0) bytes" } ?? "")
    }
}

/// The program of classic BPF (linux/filter.h) that drops the IPv4 packets of cuts. ARP passes, as it does a firewall.
enum CutFilter {
    private enum Code: UInt16 {
        case loadWord = 0x20
        case loadHalf = 0x28
        case loadByte = 0x30
        case loadHalfBehindHeader = 0x48
        case loadHeaderLength = 0xb1
        case jumpIfEqual = 0x15
        case jumpIfGreater = 0x25
        case finish = 0x06
    }

    /// Offsets in an Ethernet frame with IPv4.
    private enum Offset {
        static let sourceMAC: UInt32 = 6
        static let etherType: UInt32 = 12
        static let header: UInt32 = 14
        static let totalLength = header + 2
        static let ipProtocol = header + 9
        /// Relative to the length of the IP header.
        static let destinationPort = header + 2
    }

    private struct Test {
        var load: Code
        var offset: UInt32
        var jump = Code.jumpIfEqual
        var value: UInt32
    }

    /// `TC_ACT_SHOT`, and `TC_ACT_UNSPEC`.
    private static let drop: UInt32 = 2
    private static let pass = UInt32.max

    /// - Parameter cuts: each with the MAC of its sender, which stays when the host gets another address.
    static func program(_ cuts: [(cut: Cut, sender: MACAddress)]) -> [UInt8] {
        var bytes: [UInt8] = []
        func add(_ code: Code, _ value: UInt32, elseSkip: Int = 0) {
            withUnsafeBytes(of: (code.rawValue, UInt8(0), UInt8(elseSkip), value)) { bytes += $0 }
        }
        add(.loadHeaderLength, Offset.header)
        for (cut, sender) in cuts {
            let tests = tests(cut, sender)
            for (index, test) in tests.enumerated() {
                add(test.load, test.offset)
                add(test.jump, test.value, elseSkip: 2 * (tests.count - index - 1) + 1)
            }
            add(.finish, drop)
        }
        add(.finish, pass)
        return bytes
    }

    private static func tests(_ cut: Cut, _ sender: MACAddress) -> [Test] {
        var tests = [
            Test(load: .loadHalf, offset: Offset.etherType, value: 0x0800),
            Test(load: .loadHalf, offset: Offset.sourceMAC, value: UInt32(sender.bits >> 32)),
            Test(load: .loadWord, offset: Offset.sourceMAC + 2, value: UInt32(truncatingIfNeeded: sender.bits)),
        ]
        func match(_ ipProtocol: UInt32, _ port: UInt16?) {
            tests.append(Test(load: .loadByte, offset: Offset.ipProtocol, value: ipProtocol))
            guard let port else { return }
            tests.append(Test(load: .loadHalfBehindHeader, offset: Offset.destinationPort, value: UInt32(port)))
        }
        switch cut.traffic {
        case .tcp(let port): match(6, port)
        case .udp(let port): match(17, port)
        case .gre: match(47, nil)
        case nil: break
        }
        if let mtu = cut.mtu {
            tests.append(Test(load: .loadHalf, offset: Offset.totalLength, jump: .jumpIfGreater, value: UInt32(mtu)))
        }
        return tests
    }
}
