// SPDX-License-Identifier: Apache-2.0
import Netlink
import Testing
import Wire

struct ListenerTests {
    private func table(_ sockets: [(local: String, state: String)]) -> String {
        let lines = sockets.map {
            "  7: \($0.local) 00000000:0000 \($0.state) 00000000:00000000 00:00000000 00000000   101        0 4711 2 0000 0"
        }
        return (["sl local_address rem_address st"] + lines).joined(separator: "\n")
    }

    @Test func `the table in proc lists unconnected UDP sockets of both families`() {
        let text = table([
            ("3500007F:0035", "07"), ("0100007F:9C40", "01"), ("00000000000000000000000000000000:0044", "07"),
            ("0000000000000000FFFF00000100000A:007B", "07"), ("7F:0035", "07"), ("XXXXXXXX:0035", "07"),
        ])
        let found = Listener.udp(inProcTable: text)
        #expect(found.map(\.port) == [53, 68, 123])
        #expect(found.map(\.address) == [IPAddress("127.0.0.53"), nil, IPAddress("10.0.0.1")])
        #expect(found.allSatisfy { $0.user == 101 && $0.inode == 4711 })
    }
}
