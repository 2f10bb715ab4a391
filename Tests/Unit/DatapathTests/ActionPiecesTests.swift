// SPDX-License-Identifier: Apache-2.0
import Testing
import Wire

@testable import Datapath

@Suite struct ActionPiecesTests {
    private func output(_ number: Int) -> [Action] {
        let header = TunnelHeader(
            id: UInt32(number), source: IPAddress(IPv4Address(bits: 1)), destination: IPAddress(IPv4Address(bits: 2)))
        return [.setTunnel(header), .output(PortNumber(UInt32(number)))]
    }

    /// Ports that get the packet, each with the VLAN that it has there.
    private func copies(_ actions: [Action], vlan: UInt16 = 0) -> [String] {
        var vlan = vlan
        return actions.flatMap { action -> [String] in
            switch action {
            case .output(let port): return ["\(port) vlan \(vlan)"]
            case .userspace(let cookie): return ["up \(cookie)"]
            case .pushVLAN(_, let tci): vlan = tci
            case .popVLAN: vlan = 0
            case .metered(_, let nested): return copies(nested, vlan: vlan)
            case .checkLength(_, let tooLong, let fits):
                return copies(tooLong, vlan: vlan) + copies(fits, vlan: vlan)
            default: break
            }
            return []
        }
    }

    @Test func `a list that the kernel does not take is done in pieces, each from the packet as it came`() {
        var list = (1...40).flatMap(output)
        list.insert(.pushVLAN(tpid: 0x8100, tci: 7), at: 22)
        list.insert(.popVLAN, at: 51)
        let limited = Action.checkLength(
            limit: 1400, tooLong: [.userspace(cookie: 1)], fits: [.metered(MeterNumber(3), list)])
        for actions in [list, [limited], [.metered(MeterNumber(1), list)]] {
            let pieces = actions.pieces(of: 10)
            #expect(pieces.count > 6 && pieces.flatMap { copies($0) } == copies(actions))
        }
        #expect(list.pieces(of: 200) == [list] && [Action]().pieces().flatMap(\.self).isEmpty)
    }
}
