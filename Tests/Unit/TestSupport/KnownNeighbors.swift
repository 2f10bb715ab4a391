// SPDX-License-Identifier: Apache-2.0
import FlowTables
import Wire

/// A flow state that knows every neighbor, so that no packet waits for ARP.
package final class KnownNeighbors: FlowStateView {
    package init() {}
    package func port(of mac: MACAddress, vlan: UInt16, bridge: Tag) -> Tag? { nil }
    package func neighbor(_ address: IPAddress, port: Tag) -> NeighborState { .at(MACAddress(bits: 0x0e00_0000_0301)) }
}
