// SPDX-License-Identifier: Apache-2.0
import FlowTables
import Wire

/// A state that knows nothing.
package final class EmptyFlowState: FlowStateView {
    package init() {}
    package func port(of mac: MACAddress, vlan: UInt16, bridge: Tag) -> Tag? { nil }
    package func neighbor(_ address: IPAddress, port: Tag) -> NeighborState { .unknown }
}
