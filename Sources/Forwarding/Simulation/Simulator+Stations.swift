// SPDX-License-Identifier: Apache-2.0
import Fabric
import Wire

/// Lookups of declared MACs and addresses. Each records its own dependency, so that a new or changed port invalidates only
/// the flows that looked for one of its addresses.
extension Simulator {
    /// The bridge port that leads to a MAC; -1 if the MAC isn't declared.
    @inline(__always)
    mutating func declaredPort(bridge: Int32, vlan: UInt16, mac: MACAddress) -> Int32 {
        depend(on: .station(mac, bridge: bridgeRecords[Int(bridge)].tag))
        return fabric.station(bridge: bridge, vlan: vlan, mac: mac)
    }

    @inline(__always)
    mutating func declaredNeighbor(bridge: Int32, vlan: UInt16, address: IPAddress) -> Neighbor? {
        depend(on: .station(address, bridge: bridgeRecords[Int(bridge)].tag))
        return fabric.neighbor(bridge: bridge, vlan: vlan, address: address)
    }

    mutating func isGuarded(_ address: IPAddress, on bridge: Int32) -> Bool {
        let tag = bridgeRecords[Int(bridge)].tag
        depend(on: .station(address, bridge: tag))
        if let mac = address.v6?.embeddedMAC { depend(on: .station(mac, bridge: tag)) }
        return fabric.isGuarded(address, on: bridge)
    }
}
