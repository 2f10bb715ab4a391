// SPDX-License-Identifier: Apache-2.0
/// Settings of a port that are the tenant's own, unless the port leads to something that isn't.
extension Port {
    /// Whether the port is linked to a device of another tenant.
    package var hasForeignPeer: Bool { peer.map { $0.device.tenant != path.device.tenant } ?? false }

    /// Whether an operator connected the port to a network that others may share: another tenant's device, or a host's
    /// interface. Nothing tells a cable from a machine, so each interface counts.
    package var leavesTenant: Bool { hasForeignPeer || binding != nil && !isMonitor }

    package func reservedChange(from old: Port?) -> String? {
        if hasForeignPeer || old?.hasForeignPeer == true, peer != old?.peer { return "links to other tenants" }
        if foreignServices != old?.foreignServices ?? [] { return "service chains through ports of other tenants" }
        guard let old, old.leavesTenant, leavesTenant else { return nil }
        if kind != old.kind { return "the kind of the device" }
        if kind == .bridge {
            // The VLAN of an untagged link is only the tenant's own name for that network.
            let isRenumbered = peer != nil && vlan.asTrunk == nil && old.vlan.asTrunk == nil
            return vlan == old.vlan || isRenumbered ? nil : "the VLANs"
        }
        if Set(addresses) != Set(old.addresses) { return "address" }
        if mac != old.mac { return "mac" }
        // A relay answers the requests of everybody in that network.
        return Set(dhcpRelay).isSubset(of: old.dhcpRelay) ? nil : "dhcpRelay"
    }

    private var foreignServices: [ServiceHop] {
        services.filter { $0.ports.contains { $0.device.tenant != path.device.tenant } }
    }
}
