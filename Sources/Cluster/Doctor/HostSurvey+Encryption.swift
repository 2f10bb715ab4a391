// SPDX-License-Identifier: Apache-2.0
import Linux
import Netlink
import Wire

extension HostSurvey {
    /// Why the kernel datapath couldn't encrypt here. `nil` if it could, if this host wouldn't use it anyway, or without the rights
    /// to find out. The trial runs in a namespace that ends at once.
    package static func encryptionFailure(in family: AddressFamily) -> String? {
        guard (try? NetlinkSocket(protocol: 16).family("ovs_datapath")) != nil,
            let namespace = try? NetworkNamespace.make("the encryption test")
        else { return nil }
        do {
            try namespace.inside {
                try RouteNetlink().addIPsecInterface("trial", id: 1)
                let (outer, inner) = (IPAddress(high: 0, low: 0, family: family), IPAddress(IPv4Address(bits: 0)))
                let state = IPsecNetlink.State(
                    spi: 256, isOutbound: false, outer: .init(from: outer, to: outer),
                    inner: .init(from: inner, to: inner))
                try IPsecNetlink(interfaceID: 1).add(
                    state, algorithm: "rfc7539esp(chacha20,poly1305)", key: Array(0..<36), ports: (0, 0))
            }
            return nil
        } catch { return "\(error)" }
    }
}
