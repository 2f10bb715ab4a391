// SPDX-License-Identifier: Apache-2.0
import HostSide
import Store
import Wire

@testable import Node

/// Frames from a host's LAN, and the claims of another node.
func fuzzVIPs(_ bytes: [UInt8]) {
    let addresses = ["10.0.1.1", "fd00:1::1"].compactMap { IPAddress($0) }
    var proxy = NeighborProxy(mac: MACAddress(bits: 2))
    proxy.set(held: addresses, probed: addresses, renewing: [])
    _ = bytes.withUnsafeBytes { proxy.receive($0.bytes, now: 0) }
    _ = try? VIPClaimExchange.codec.decode(bytes)
}
