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
        package var firewalls: [Firewall] = []
    }

    /// Beginnings of the names of all pairs' bound ends.
    private let prefixes: [String]
    private let tool: HostTool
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
    private var tracked: [PortForward]?
    private var firewalls: [Firewall] = []
    /// Whether rules were found missing, and aren't back yet.
    private var isDamaged = false
    private var ruleChanges: RuleMonitor?
    private var routeChanges: DefaultRouteMonitor?
    private var defaults: [RouteNetlink.Egress]?

    /// - Parameter file: a place for notes that ends with a boot.
    package init(prefixes: [String], file: String, tool: HostTool = HostTool()) {
        self.prefixes = prefixes
        self.tool = tool
        settings = HostSettings(file: file)
    }

    /// Whether the host is known to have nothing of the node's.
    package var isIdle: Bool { installed == HostNetwork() && settings.areUntouched }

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
        for exit in defaults ?? [] {
            state.exits[exit.family, default: []].formUnion(up.filter { exit.links.contains($0.index) }.map(\.name))
        }
        state.forwards = Set([.ipv4, .ipv6].filter(settings.forwards))
        state.routes = state.forwards.filter(settings.isRouter)
        let release = (sysctlValue("kernel/osrelease") ?? "").split { !$0.isNumber }.compactMap { Int($0) }
        state.hasEgressHook = !release.lexicographicallyPrecedes([5, 16])
        state.checksSources = sysctlValue("net/ipv4/conf/all/rp_filter") != "0"
        state.hasIPv6 = kernelHasIPv6
        return state
    }

    /// Changes what differs. Failures are tried again with the next call.
    ///
    /// - Parameter inspects: whether to look for changes of rules by other programs, which takes a run of `nft`.
    @available(*, noasync)
    package mutating func apply(_ network: HostNetwork, to state: HostState, inspects: Bool = true) throws -> Outcome {
        var outcome = Outcome()
        let route = try RouteNetlink()
        let hadPairs = try removePairs(except: network.pairs, state, route)
        // A host that never needed rules needn't have nft.
        if installed == nil, !hadPairs, state.forwards == state.routes, network == HostNetwork() { installed = network }
        let new = network.pairs.filter { state.peer(of: $0.bound)?.name != $0.name }
        do {
            for pair in new { try route.addBoundVeth(pair.bound, peer: pair.name, mtu: pair.mtu, mac: pair.mac) }
            if inspects { inspect(&outcome) }
            try install(network, hasNewLinks: !new.isEmpty)
            try settings.apply(network, state, route)
        } catch { outcome.failure = "\(error)" }
        let current = new.isEmpty ? state : try survey()
        forgetConnections(ofNew: new, current)
        writePairs(network.pairs, current, route, &outcome)
        outcome.firewalls = network.hasEgress ? firewalls : []
        return outcome
    }

    /// Returns whether the host had any pairs.
    private func removePairs(except kept: [HostNetwork.Pair], _ state: HostState, _ route: RouteNetlink) throws -> Bool
    {
        let present = state.links.map(\.name).filter { name in prefixes.contains(where: name.hasPrefix) }
        let kept = Dictionary(kept.lazy.map { ($0.bound, $0.name) }) { first, _ in first }
        for bound in present {
            let name = state.peer(of: bound)?.name
            if name != nil, kept[bound] == name { continue }
            if let egress = name.flatMap(EgressID.init(interface:)) { try route.stopSteering(mark: egress.mark) }
            try route.remove(bound)
        }
        return !present.isEmpty
    }

    private func listing() -> RuleListing {
        let list = ["nft", "--terse", "--stateless", "list"]
        // An old nft fails on tables that a newer one wrote.
        let all = DroppedErrors.attempt("other firewalls aren't checked") { try tool.run(list + ["ruleset"]) }
        return RuleListing(all ?? RuleSet.names.compactMap { try? tool.run(list + ["table", $0]) }.joined())
    }

    private mutating func inspect(_ outcome: inout Outcome) {
        let authors = ruleChanges?.authors() ?? []
        guard let network = installed, !network.rules.isEmpty, !authors.isEmpty else { return }
        let listing = listing()
        if !network.rules.isIntact(in: listing) {
            installed = nil
            isDamaged = true
            let text =
                " changed the rules for the host's attachments, ways out and published ports: they were made again"
            outcome.reports.append(HostReport(.rules, HostReport.authors(authors) + text))
        }
        // Docker closes forwarding by itself. Other firewalls are an operator's decision.
        firewalls = (network.hasEgress ? Firewall.all(in: listing, families: network.forwarding) : []).filter {
            [tool] firewall in
            firewall.kind != .docker
                || DroppedErrors.attempt("Docker's rules stay closed") {
                    try firewall.commands.map { try tool.run($0) }
                } == nil
        }
    }

    private mutating func install(_ network: HostNetwork, hasNewLinks: Bool) throws {
        // The kernel may remove the chains of a link with it, so after changes of links the old rules aren't known.
        let hasSameLinks = !hasNewLinks && installed?.pairs.map(\.nic) == network.pairs.map(\.nic)
        let script = network.rules.script(after: hasSameLinks ? installed?.rules : nil)
        if !script.isEmpty {
            ruleChanges = try ruleChanges ?? RuleMonitor()
            let command = ["nft", "--file", "/proc/self/fd/0"]
            do { try tool.run(command, input: script) } catch {
                // The old rules may have been flushed a moment ago.
                let whole = network.rules.script(after: nil)
                if whole == script { throw error }
                try tool.run(command, input: whole)
            }
        }
        if !network.hasEgress, installed?.hasEgress != false {
            DroppedErrors.attempt("rules for ways out stay in Docker's table") {
                for command in Firewall.undoing(in: listing()) { try tool.run(command) }
            }
        }
        if installed == nil { tracked = nil }
        installed = network
        isDamaged = false
    }

    /// A new egress link may have the number of another tenant's earlier one.
    private mutating func forgetConnections(ofNew pairs: [HostNetwork.Pair], _ state: HostState) {
        let egresses = pairs.compactMap { EgressID(interface: $0.name) }
        guard let forwards = installed?.forwards, forwards != tracked || !egresses.isEmpty, !isIdle || tracked != nil
        else {
            return
        }
        let own = Set(state.addresses.values.joined().map(\.address))
        tracked = forwards
        DroppedErrors.attempt("senders to a published port may not reach its new machine") {
            try TrackedConnection.forget { connection in
                egresses.contains { $0.zone == connection.original.zone || $0.mark == connection.mark }
                    || connection.contradicts(forwards, hostAddresses: own)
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
                    if isDamaged, state.link(wanted.name)?.has(.up) == true { try route.setDown(wanted.name) }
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
            "another program changed the state, addresses or routes of \(HostReport.list(repaired)): they were set again"
        outcome.reports.append(HostReport(.links, text))
    }
}

extension HostNetwork {
    fileprivate var hasEgress: Bool { pairs.contains { !$0.gateways.isEmpty } }
}
