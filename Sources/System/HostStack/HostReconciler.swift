// SPDX-License-Identifier: Apache-2.0
import Linux
import Netlink
import Wire

/// Puts a ``HostNetwork`` in force, and repairs what other programs do to it. Its methods block, and belong to one thread at a time.
///
/// No pair is up without its rules. The rules change in one transaction; if that fails, the old rules and their pairs stay.
package struct HostReconciler: Sendable {
    /// The result of one round.
    package struct Outcome: Sendable {
        /// Reasons why pairs don't work, by their bound end.
        package var failures: [String: String] = [:]
        /// The reason why the rules or the host's settings aren't the wanted ones.
        package var failure: String?
        /// Damage that was repaired.
        package var reports: [HostReport] = []
    }

    /// Beginnings of the names of all pairs' bound ends.
    private let prefixes: [String]
    private var rules: RuleInstaller
    private var flushGuard = FlushGuard()
    private var docker = DockerForwarding()
    private var routingRules = RoutingRuleWriter()
    private var settings: HostSettings
    /// The network whose rules are in force; `nil` at the start, and while they are damaged.
    private var installed: HostNetwork?
    /// The pairs as they were after the last round.
    private var settled: [String: HostNetwork.Pair] = [:]
    /// The host as the last round found it.
    private var lastState = HostState()
    private var rounds = 0
    /// Unchanged pairs whose routes and sysctls are verified in one round. They take turns.
    private static let pairsPerRound = 8
    /// The translations that the host's tracked connections agree with; `nil`: unknown.
    private var tracked: HostNetwork?
    private var routeChanges: DefaultRouteMonitor?
    private var defaults: [RouteNetlink.Egress]?
    private var features: NFTFeatures?

    /// - Parameter file: a place for notes that ends with a boot.
    package init(prefixes: [String], file: String, tool: HostTool = HostTool()) {
        self.prefixes = prefixes
        rules = RuleInstaller(tool: tool)
        settings = HostSettings(file: file)
    }

    /// Whether the host is known to have nothing of the node's.
    package mutating func isIdle() -> Bool { installed == HostNetwork() && settings.areUntouched && rules.verify() }

    /// Changes whenever any program changes nftables.
    package var firewallGeneration: Int { rules.generation }

    /// - Parameter isBound: whether an interface is bound to a port. Those of workloads are left out, so that a container's start needs no new plan.
    package mutating func survey(isBound: (String) -> Bool = { _ in false }) throws -> HostState {
        let route = try RouteNetlink()
        var state = try HostState(route) {
            ($0.kind == "tun" || $0.kind == "veth" && $0.lower == 0) && isBound($0.name)
        }
        // A host may have a million routes, so they are read only after changes.
        routeChanges = try routeChanges ?? DefaultRouteMonitor()
        let up = state.links.filter { $0.has(.up) }
        let isLinkDown = !Set(up.map(\.index)).isSuperset(of: (defaults ?? []).flatMap(\.links))
        if routeChanges?.hasChanged() == true || isLinkDown { defaults = nil }
        defaults = try defaults ?? route.defaultRoutes()
        state.routingRules = try routingRules.read(route).others
        state.findExits(route, defaults: defaults ?? [])
        for family in [AddressFamily.ipv4, .ipv6] { state.forwarding[family] = settings.owner(family) }
        state.nonForwardingExits = settings.nonForwardingExits(state)
        state.forwardingLinks = settings.forwardingLinks(state)
        // If the probe fails, so does the installation of rules, which reports the cause.
        features = features ?? (try? NFTFeatures(NFTables()))
        state.hasEgressHook = features?.hasEgressHook ?? true
        state.hasOwnedTables = features?.hasOwnedTables ?? true
        state.checksSources = sysctlValue("net/ipv4/conf/all/rp_filter") != "0"
        state.hasIPv6 = kernelHasIPv6
        return state
    }

    /// Changes what differs. Failures are tried again with the next call.
    @available(*, noasync)
    package mutating func apply(_ network: HostNetwork, to state: HostState) throws -> Outcome {
        var outcome = Outcome()
        let route = try RouteNetlink()
        let forwarded = installed?.forwarding ?? []
        if !rules.verify() { (installed, tracked) = (nil, nil) }
        let hasRemoved = try removePairs(except: network.pairs, state, route)
        let new = network.pairs.filter { state.peer(of: $0.bound)?.name != $0.name }
        do {
            for pair in new { try route.addBoundVeth(pair.bound, peer: pair.name, mtu: pair.mtu, mac: pair.mac) }
            if let tables = rules.tables { try flushGuard.update(isNeeded: network.isGuarded, tables) }
            settings.release(network, state)
            let hasOtherNICs = installed.map { $0.pairs.map(\.nic) != network.pairs.map(\.nic) } ?? false
            if let report = try rules.install(network.rules, hasOtherLinks: hasRemoved || !new.isEmpty || hasOtherNICs)
            {
                outcome.reports.append(report)
            }
            installed = network
            if let report = try routingRules.write(network.routingRules, route) { outcome.reports.append(report) }
            try settings.apply(network, state, route)
            if forwarded.contains(where: { state.forwarding[$0] == nil && settings.owner($0) != nil }) {
                outcome.reports.append(
                    HostReport(
                        .forwarding, "another program turned IP forwarding off: it is on again, for workloads only"))
            }
        } catch { outcome.failure = "\(error)" }
        let current = new.isEmpty ? state : try survey()
        forgetConnections(ofNew: new, current)
        writePairs(network.pairs, current, route, &outcome)
        if let tables = rules.tables {
            DroppedErrors.attempt("Docker's FORWARD chain isn't updated") {
                try docker.apply(network, tables, rules.tool)
            }
        }
        return outcome
    }

    /// Returns whether it removed any.
    private func removePairs(except kept: [HostNetwork.Pair], _ state: HostState, _ route: RouteNetlink) throws -> Bool
    {
        let present = state.links.map(\.name).filter { name in prefixes.contains(where: name.hasPrefix) }
        let kept = Dictionary(kept.lazy.map { ($0.bound, $0.name) }) { first, _ in first }
        let unwanted = present.filter { kept[$0] == nil || kept[$0] != state.peer(of: $0)?.name }
        for bound in unwanted { try route.remove(bound) }
        return !unwanted.isEmpty
    }

    /// A new egress link may have the number of another tenant's earlier one.
    private mutating func forgetConnections(ofNew pairs: [HostNetwork.Pair], _ state: HostState) {
        let egresses = pairs.compactMap { EgressID(interface: $0.name) }
        guard let installed,
            installed.forwards != tracked?.forwards || installed.vips != tracked?.vips
                || installed.routed != tracked?.routed || !egresses.isEmpty,
            installed != HostNetwork() || tracked != nil
        else {
            return
        }
        let own = Set(state.addresses.values.joined().map(\.address))
        let revoked = (tracked?.routed ?? [:]).filter { installed.routed[$0.key] != $0.value }
        tracked = installed
        DroppedErrors.attempt("clients of a published port may not reach its new workload") {
            try TrackedConnection.forget { connection in
                egresses.contains { $0.zone == connection.original.zone || $0.mark == connection.mark & HostMark.mask }
                    || connection.contradicts(installed, hostAddresses: own) || connection.isOutbound(from: revoked)
            }
        }
    }

    private mutating func writePairs(
        _ pairs: [HostNetwork.Pair], _ state: HostState, _ route: RouteNetlink, _ outcome: inout Outcome
    ) {
        let before = exchange(&settled, with: [:])
        var repaired: [String] = []
        let last = exchange(&lastState, with: state)
        let current = Dictionary((installed?.pairs ?? []).map { ($0.bound, $0) }) { first, _ in first }
        let turns = (pairs.count - 1) / Self.pairsPerRound + 1
        rounds += 1
        // Whatever damaged one pair may have damaged all, so the next round verifies all.
        defer { if !repaired.isEmpty { lastState = HostState() } }
        for (place, wanted) in pairs.enumerated() {
            do {
                guard let pair = current[wanted.bound], pair.name == wanted.name
                else {
                    if !rules.suspects.isEmpty, state.link(wanted.name)?.has(.up) == true {
                        try route.setDown(wanted.name)
                    }
                    continue
                }
                let isKnown = before[pair.bound] == pair
                let isUntouched =
                    isKnown && state.addresses[pair.name] == last.addresses[pair.name]
                    && [pair.bound, pair.name].allSatisfy { state.link($0) == last.link($0) }
                let isDue = !isUntouched || place % turns == rounds % turns
                let wasWrong = try isDue && PairWriter(pair: pair, state: state, route: route).write(isKnown: isKnown)
                if wasWrong, isKnown { repaired.append(pair.name) }
                settled[pair.bound] = pair
            } catch { outcome.failures[wanted.bound] = "\(error)" }
        }
        if repaired.isEmpty { return }
        let text =
            "another program changed the state, addresses or routes of \(HostReport.list(repaired)): they were restored"
        outcome.reports.append(HostReport(.links, text))
    }
}
