// SPDX-License-Identifier: Apache-2.0
import Store
import Topology

extension Draft {
    /// A port's original name identifies its workload, as in the cloud-init instance ID. A new port whose name a renamed one
    /// began with therefore gets an original name of its own.
    mutating func separateIdentities() {
        if topology.ports.renamed.isEmpty { return }
        func isTaken(_ originalPath: String) -> Bool {
            topology.ports.renamed[originalPath, default: []].contains { holder in
                changed[.port(holder)].map { $0 != nil } ?? true
            }
        }
        let created = changed.values.compactMap { $0?.as(Port.self) }.filter { topology.ports[$0.path] == nil }
        for var port in created.sorted(by: { $0.path < $1.path })
        where port.kind == .bridge && port.peer == nil && port.originalName == nil && port.owner == nil
            && isTaken(port.originalPath)
        {
            // The revision makes it unique for good.
            port.originalName = "\(port.path.device.name)/\(port.path.name.prefix(40))-r\(topology.revision)"
            put(TopologyObject(port))
        }
    }
}
