// SPDX-License-Identifier: Apache-2.0
import Agent
import Answers
import Fabric
import Linux
import Simulation
import Store
import Topology
import Wire

extension Questions {
    static let observations = NodeQuestion(
        "observations", "",
        ["filter": "", "dropped": "", "checks": "", "seconds": "", "view": "", "tenant": "", "viewer": ""],
        by: .members, on: .details
    ) { ObserveAnswer($0.agent, $1) }
}

extension ObserveAnswer {
    private static let mostItems = 2000

    fileprivate init(_ agent: Agent, _ query: [String: String]) {
        let (now, wall) = (monotonicNanoseconds(), wallMilliseconds())
        let since = now - min(now, UInt64(UInt16(query["seconds"] ?? "") ?? UInt16(TrafficLog.seconds)) * 1_000_000_000)
        func time(_ moment: UInt64) -> UInt64 { wall &- (now - min(now, moment)) / 1_000_000 }
        let (tenant, view, filter) = (
            query["tenant"], query["view"],
            SightingFilter(query["filter"] ?? "", in: agent.topology, of: query["tenant"])
        )
        let origins = SightingOrigins(agent, for: query["viewer"])
        self.init(items: [], leftOut: 0)
        for (thread, log) in agent.trafficLogs().enumerated() {
            leftOut &+= log.leftOut(since: since, of: tenant.map(Tag.tenant))
            for entry in log.entries(since: since) {
                let ends = [entry.fate.from, entry.fate.to].compactMap(\.self)
                guard view == "top" || !entry.pattern.isOngoing, query["dropped"] != "true" || entry.fate.drop != nil,
                    query["checks"] == "true" || !ends.contains(where: \.isMonitor),
                    ends.contains(where: { tenant ?? $0.device.tenant == $0.device.tenant }),
                    case let what = origins.adding(to: .init(entry, on: agent.host, for: query["viewer"]), entry),
                    filter.accepts(what)
                else { continue }
                let id =
                    view == "live"
                    ? String(stableHash("\(agent.host) \(thread) \(entry.serial) \(entry.first)"), radix: 16) : nil
                items.append(
                    Sighting(id: id, what: what, first: time(entry.first), last: time(entry.last), amount: entry.amount)
                )
            }
        }
        condense(view: view, in: agent.topology)
    }

    /// Sums up like items, sorts them, and keeps to the limit.
    mutating func condense(view: String?, in topology: Topology) {
        for (place, item) in items.enumerated() where view == "top" {
            items[place].what = .init(
                from: item.what.from, to: item.what.to, verdict: item.what.verdict, isSummary: false)
            items[place].what.fromOrigin = item.what.fromOrigin
            items[place].what.toOrigin = item.what.toOrigin
        }
        if view == "map" {
            groupByRole(in: topology)
        } else if view != "live" {
            items = Array(
                Dictionary(items.map { ($0.what, $0) }) { a, b in
                    Sighting(
                        what: a.what, first: min(a.first, b.first), last: max(a.last, b.last),
                        amount: a.amount + b.amount)
                }.values)
        }
        items.sort { view == "top" || view == "map" ? $0.amount.bytes > $1.amount.bytes : $0.last > $1.last }
        leftOut = items.dropFirst(Self.mostItems).reduce(leftOut) { $0 &+ $1.amount.packets }
        items = Array(items.prefix(Self.mostItems))
        if view != "top" { items.reverse() }
    }
}

extension Sighting.Packets {
    fileprivate init(_ entry: TrafficLog.Entry, on host: String, for viewer: String?) {
        let (fate, pattern) = (entry.fate, entry.pattern)
        func name(_ path: PortPath?) -> String? { path.map { $0.isOutside ? "\($0.device)/outside" : "\($0)" } }
        self.init(
            host: host, from: name(fate.from), to: name(fate.to), source: pattern.source?.description,
            destination: pattern.destination?.description,
            protocol: pattern.ipProtocol.map(IPProtocol.name) ?? pattern.etherType.map(EtherType.name),
            port: pattern.port,
            verdict: fate.drop == nil ? "passed" : "dropped", reason: fate.drop?.rawValue,
            rule: fate.decidingRule?.words, isSummary: pattern.isSummary)
        // The host has replaced its own address already.
        if fate.from?.isOutside == true, pattern.destination.map(Transit.isEntry) == true { destination = nil }
        guard let viewer else { return }
        if fate.decidingRule?.tenant != viewer { rule = nil }
        if fate.from?.device.tenant != viewer {
            // The log has the addresses as the sender wrote them.
            self.host = nil
            from = nil
            destination = nil
            if fate.isSourceTranslated { source = nil }
        }
        if fate.to?.device.tenant ?? viewer != viewer {
            to = nil
            if reason != nil { reason = DropReason.abroad }
        }
    }
}
