// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Wire

/// The hosts whose routes a lookup leaves out.
enum AvoidedHosts {
    case unreachable
    /// Only those whose failure is confirmed.
    case failed
    case none
}

/// Routes around hosts that don't answer. A packet takes another route at the first suspicion, but only if its connection can
/// continue there. Otherwise it keeps its route, where it may be lost, until the failure is confirmed.
extension Simulator {
    typealias ChosenRoute = (route: RouteRecord, length: Int)

    /// The source address that a route gives to a packet.
    private enum Source: Equatable {
        /// The route doesn't forward the packet.
        case refused
        /// That of the host, by host egress.
        case host
        case floating(IPAddress)
        /// An open connection keeps its SNAT address under any rule.
        case snat
        case unchanged
    }

    /// Whether packets sent by a route are likely to arrive. A route by a port of another host is skipped while that host doesn't
    /// answer, as if the port were unplugged.
    mutating func isAlive(_ route: RouteRecord) -> Bool {
        // Only the host that has the NAT entry of a published port can send its replies, so there is no alternative route.
        route.port < 0 || portRecords[Int(route.port)].isOutside || isHostUsable(of: portRecords[Int(route.port)])
    }

    /// Whether the current lookup may choose a route by this port.
    mutating func isHostUsable(of port: InPlace<PortRecord>) -> Bool {
        guard avoidedHosts != .none, port.attachment == .remote, port.host >= 0 else { return true }
        let host = fabric.hosts[Int(port.host)].tag
        let path = Tag.path(host: host)
        if lastTag != path { depend(on: path) }
        if avoidedHosts == .failed ? !state.hasFailed(host) : state.canReach(host) { return true }
        current.hasSkippedRoute = true
        return false
    }

    /// Returns the route to use after a lookup has skipped some.
    @inline(never)
    mutating func reconsider(
        _ substitute: ChosenRoute?, to destination: IPAddress, from port: Int32, _ place: FilterContext
    ) -> ChosenRoute? {
        let before = avoidedHosts
        defer { avoidedHosts = before }
        let assumedForSubstitute = assumed
        avoidedHosts = .failed
        let usual = lookUpRoute(to: destination, from: port)
        if let substitute, let usual, source(by: substitute.route, place) == source(by: usual.route, place) {
            assumed = assumedForSubstitute
            return substitute
        }
        if let usual { return usual }
        // No other route is left, so use those whose hosts have failed.
        avoidedHosts = .none
        return lookUpRoute(to: destination, from: port)
    }

    private mutating func source(by route: RouteRecord, _ place: FilterContext) -> Source {
        guard route.action == .forward else { return .refused }
        if portRecords[Int(route.port)].isOutside { return .host }
        guard current.translating.view >= 0, current.translating.match == nil,
            let view = fabric.tables.policy.translations[Int(current.translating.view)]
        else { return .unchanged }
        let (hasFloatingIP, bits) = view.pointee.internalAddresses.holds(key.ipSource)
        verdict.mask.includeSource(prefix: hasFloatingIP ? 128 : rounded(bits, key.ipSource.family.width))
        if hasFloatingIP, let floating = view.pointee.floating(of: key.ipSource, port: route.port) {
            return .floating(floating.address)
        }
        // The packet hasn't taken this route, so its rules must not count, log or trace it.
        let (rules, logs, trace) = (verdict.rules, verdict.logs, verdict.trace)
        defer { (verdict.rules, verdict.logs, verdict.trace) = (rules, logs, trace) }
        let egress = FilterContext(inPort: place.inPort, outPort: route.port, device: place.device)
        guard case .translate = run(view.pointee.sourceChain, egress, 0) else { return .unchanged }
        return .snat
    }
}
