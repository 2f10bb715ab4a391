// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Topology
import Wire

/// Routes with `fromGroup`.
extension Simulator {
    /// Whether such a route applies to the packet.
    @inline(never)
    mutating func isForSender(_ route: RouteRecord, to destination: IPAddress, _ router: InPlace<RouterRecord>) -> Bool
    {
        guard current.ingressPort >= 0, isMember(current.ingressPort, of: route.group) else { return false }
        let (isSkipped, bits) = fabric.groupRoutesSkip(destination, in: router.tag)
        depend(on: .tunnelEnds)
        verdict.mask.includeDestination(prefix: rounded(bits, destination.family.width))
        let applies = !isSkipped && !leavesFromOwnAddress(route, router)
        if isTracing { noteGroupRoute(route, applies) }
        return applies
    }

    private mutating func noteGroupRoute(_ route: RouteRecord, _ applies: Bool) {
        guard let port = fabric.topology.ports[fabric.path(PortIndex(current.ingressPort))],
            let name = port.groups.union(port.security).first(where: {
                Tag.portGroup(DevicePath(tenant: port.path.device.tenant, name: $0)).bits == route.group
            })
        else { return }
        let outcome = applies ? "applies" : "doesn't apply to this destination or source"
        noteOnce("the route with fromGroup \(name) \(outcome)", stage: "router")
    }

    /// Whether the router gives the packet an address at which clients reach the sender: that of a VIP or a DNAT rule for a reply,
    /// or a floating IP or provider address for all packets. These addresses work only on the ordinary routes.
    private mutating func leavesFromOwnAddress(_ route: RouteRecord, _ router: InPlace<RouterRecord>) -> Bool {
        if current.translating.view >= 0, let view = fabric.tables.policy.translations[Int(current.translating.view)] {
            if let match = current.translating.match, match.side == .reply, match.original != match.reply.reversed {
                return true
            }
            let (isInternal, bits) = view.pointee.internalAddresses.holds(key.ipSource)
            verdict.mask.includeSource(prefix: isInternal ? 128 : rounded(bits, key.ipSource.family.width))
            if isInternal, view.pointee.floating(of: key.ipSource, port: nil) != nil { return true }
        }
        guard router.hasExits, route.port >= 0 else { return false }
        return fabric.tables.exits[portRecords[Int(route.port)].device, default: []].contains {
            $0.udpPorts == nil && readsSource(in: $0.sources)
        }
    }
}
