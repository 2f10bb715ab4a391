// SPDX-License-Identifier: Apache-2.0

extension Port {
    /// What a port is for. Switch over it without a `default`, so that the compiler finds each decision that a new role needs.
    package enum Role: Sendable {
        /// A bridge's port for a VM, a container or a pod, whether it is bound or not.
        case workload
        /// One end of a link between two virtual devices.
        case link
        /// One of several L2 gateway ports that lead to the same Ethernet segment. It may use a shared NIC or VXLAN.
        case segment
        /// A port to external VXLAN tunnel endpoints.
        case vxlan
        /// A port to a NIC that the host also uses.
        case sharedNIC
        /// A host's own port on a bridge, made by `selvage attach`.
        case hostAttachment
        /// A router's port with BGP.
        case uplink
        /// The port of an uplink's routing daemon.
        case daemon
        /// A router's port to a host's own network stack.
        case hostEgress
        /// The port from which a router's health checks are sent.
        case monitor
        /// Any other port of a router, such as an uplink with static routes.
        case routerInterface
    }

    package var role: Role {
        if peer != nil { return .link }
        if isMonitor { return .monitor }
        if segment != nil { return .segment }
        if vxlan != nil { return .vxlan }
        if card != nil { return .sharedNIC }
        if owner == Self.attachmentOwner { return .hostAttachment }
        if kind == .bridge { return .workload }
        if uplink != nil { return .uplink }
        if path.isDaemon { return .daemon }
        return path.isOutside ? .hostEgress : .routerInterface
    }

    package var isOfWorkload: Bool {
        switch role {
        case .workload: true
        case .link, .segment, .vxlan, .sharedNIC, .hostAttachment, .uplink, .daemon, .hostEgress, .monitor,
            .routerInterface:
            false
        }
    }
}
