// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowState
import FlowTables
import Topology
import Wire

/// DHCP leases in snapshots: a count, and for each its bridge, address, port, client and lifetime.
extension StateTable {
    package var savedLeases: [UInt8] {
        let rows = givenAddresses.filter(\.lease.isGranted)
        if rows.isEmpty { return [] }
        var out = ByteWriter()
        // Of a port's rows with one stamp, the first counts as its latest.
        out.list(rows.sorted { $0.ends > $1.ends }) { out, row in
            out.number(row.bridge.bits)
            out.address(row.address)
            out.number(row.port.bits)
            out.number(row.lease.client)
            out.number(row.lease.seconds)
        }
        return out.bytes
    }

    /// Adds a snapshot's leases, each for its full time, because its workload may have renewed it since. For as long, all
    /// bridges probe addresses before they offer them.
    package func restoreLeases(_ saved: [UInt8], of topology: Topology, now: UInt64) throws(MalformedBytes) {
        var reader = ByteReader(saved)
        var rows: [LeaseRow] = []
        if !saved.isEmpty {
            rows = try reader.list { reader throws(MalformedBytes) in
                let (bridge, address, port) = (
                    Tag(bits: try reader.number()), try reader.address(), Tag(bits: try reader.number())
                )
                return (address, bridge, Lease(client: try reader.number(), seconds: try reader.number()), port, 0)
            }
        }
        let subnets = Dictionary(topology.bridges.values.map { (Tag.bridge($0.path), $0.dhcp) }) { $1 }
        for (index, row) in rows.enumerated() {
            guard let subnet = subnets[row.bridge]?.first(where: { $0.subnet.contains(row.address) }) else { continue }
            rows[index].lease.seconds = Lease.restoredSeconds(for: subnet.lease)
        }
        for bridge in topology.bridges.values {
            guard let seconds = bridge.dhcp.map(\.lease).max() else { continue }
            let tag = Tag.bridge(bridge.path)
            rows.append((Lease.uncertaintyMark, tag, Lease(client: 0, seconds: seconds), tag, 0))
        }
        var entries = NewLogEntries()
        for row in rows where lease(of: row.address, bridge: row.bridge) == nil {
            _ = learn(
                .lease(row.address, bridge: row.bridge, port: row.port, row.lease), now: now, newEntries: &entries)
        }
    }
}
