// SPDX-License-Identifier: Apache-2.0
import Testing
import Topology

@testable import Health

/// The name that checks by HTTPS ask for in the handshake.
@Suite struct ServerNameTests {
    @Test(
        arguments: [
            (nil, nil), ("shop.example", "shop.example"), ("shop.example.", "shop.example"), ("192.0.2.1", nil),
            ("2001:db8::1", nil), (".", nil),
        ] as [(String?, String?)])
    func `servers are asked for names, not for addresses`(_ host: String?, _ name: String?) {
        var monitor = HealthMonitor(.https)
        monitor.host = host
        #expect(monitor.serverName == name)
    }
}
