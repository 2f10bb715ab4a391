// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// Formats the devices of a topology as an indented tree.
func tree(_ topology: Topology) -> [String] {
    var lines: [String] = []
    for tenant in topology.tenants {
        lines.append(tenant)
        for path in topology.bridges.keys.sorted() where path.tenant == tenant {
            guard let bridge = topology.bridges[path] else { continue }
            let subnets = bridge.subnets.isEmpty ? "" : "  " + bridge.subnets.map(\.description).joined(separator: ", ")
            lines.append("  bridge \(path.name)\(subnets)\(bridge.isEnabled ? "" : "  (disabled)")")
            for port in topology.ports(of: path) { lines.append("    " + line(port)) }
        }
        for path in topology.routers.keys.sorted() where path.tenant == tenant {
            guard let router = topology.routers[path] else { continue }
            lines.append("  router \(path.name)\(router.isEnabled ? "" : "  (disabled)")")
            for port in topology.ports(of: path) { lines.append("    " + line(port)) }
            for route in router.routes { lines.append("    route \(route)") }
            for publication in router.publications { lines.append("    publish \(publication.summary)") }
            for range in router.providerRanges { lines.append("    provider address \(range.summary)") }
            for vip in topology.vips.of(path) {
                let addresses = vip.addresses.map(\.description).joined(separator: ", ")
                lines.append(
                    "    vip \(vip.path.name)  \(addresses) \(vip.transport) \(vip.port)  -> pool \(vip.pool)"
                        + (vip.isPublished ? "  (published)" : ""))
            }
        }
    }
    return lines
}

private func line(_ port: Port) -> String {
    var text = port.path.name
    if !port.addresses.isEmpty { text += "  " + port.addresses.map(\.description).joined(separator: ", ") }
    switch port.vlan {
    case .access(0): break
    case .access(let id): text += "  vlan \(id)"
    case .trunk(let allowed, let native):
        text += "  trunk \(allowed.map { $0.sorted().map(String.init).joined(separator: ",") } ?? "all")"
        if let native, native != 0 { text += " native \(native)" }
    }
    switch port.attachment {
    case .none: text += "  (not attached)"
    case .exterior(let host, let interface): text += "  on \(host), interface \(interface)"
    case .peer(let peer): text += "  -> \(peer)"
    }
    return port.isEnabled ? text : text + "  (disabled)"
}
