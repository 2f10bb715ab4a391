// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Wire

/// Connections that come in by one of a router's own ports, such as an uplink. That edge's entry owns the connection, and the
/// server's entry names the edge. Among routes of equal cost, replies take the one back there, so ECMP costs no upcalls.
extension Simulator {
    /// Puts an ``EdgeHeader`` on the last simulated request. Returns false if a tunnel key doesn't fit.
    mutating func addEdgeHeader(_ edge: PortIndex, lastHop: Int32?, _ delivery: Delivery) -> Bool {
        guard let lastHop, case let hop = portRecords[Int(lastHop)],
            (1...TrackingLabel.peerMask).contains(hop.tunnelKey)
        else { return false }
        key = delivery.key
        key.etherSource =
            EdgeHeader(
                edge: portRecords[Int(edge.value)].tunnelKey, lastHop: hop.tunnelKey,
                hasNAT: !verdict.translations.isEmpty
            ).mac
        headerChanged()
        verdict.outputs[0].header = headerNow()
        return true
    }

    /// Restores the source MAC. Returns false, and drops the request, if this host doesn't know its last hop yet.
    mutating func removeEdgeHeader() -> Bool {
        verdict.mask.include(.etherSource)
        guard let hop = fabric.port(ofKey: EdgeHeader(original.etherSource).lastHop) else {
            refuse(.unknownKey)
            return false
        }
        depend(on: fabric.tag(hop))
        key.etherSource = portRecords[Int(hop.value)].mac
        written.include(.etherSource)
        headerChanged()
        return true
    }

    /// The static route that leads a reply back to its edge.
    mutating func routeToEdge(among routes: Range<Int>) -> Int? {
        guard let edge = assumed?.edge.flatMap(fabric.port(ofKey:)),
            let route = soleRoute(by: edge.value, among: routes)
        else { return nil }
        return isAlive(fabric.routing.routes[route]) ? route : nil
    }

    /// The only route by a port that costs as much as the first.
    mutating func soleRoute(by port: Int32, among routes: Range<Int>) -> Int? {
        let found = routes.filter { isEqual($0, routes.lowerBound) && fabric.routing.routes[$0].port == port }
        return found.count == 1 ? found[0] : nil
    }

    /// The learned route that leads a reply back to its edge. Bits of the client's port select among that uplink's peers.
    mutating func routeToEdge(
        among nextHops: ArraySlice<LearnedNextHop>, _ router: InPlace<RouterRecord>, mustBeLocal: Bool
    ) -> RouteRecord? {
        guard let edge = assumed?.edge.flatMap(fabric.port(ofKey:))?.value,
            !mustBeLocal || portRecords[Int(edge)].attachment == .local
        else { return nil }
        let own = nextHops.filter { port(of: $0, router) == edge }
        if own.isEmpty { return nil }
        // Linux connects from even ports.
        let bits: UInt16 = own.count > 1 ? 0x1e : 0
        verdict.mask.bits.destinationPort |= bits
        return RouteRecord(own[Int(key.destinationPort & bits) / 2 % own.count], port: edge)
    }
}
