// SPDX-License-Identifier: Apache-2.0
import Datapath
import Fabric
import FlowState
import FlowTables
import Simulation
import Synchronization
import Topology
import Wire

/// Entries that the node adds: from rows after a move or restart, and with another source port after a collision.
extension ConnectionCollector {
    /// Gives an established connection the entry that its rows describe.
    ///
    /// - Parameter wasRejected: whether a lookup has just failed. An existing entry has then lost track of the TCP window.
    func load(_ request: FlowKey, from port: Tag, wasRejected: Bool, now: UInt64) {
        withBatch(now) { batch in
            guard let index = batch.view.fabric.port(port), let entry = entry(for: request, from: index, &batch) else {
                return
            }
            if let old = tracker.find(entry.tuple, in: entry.zone, now: now) {
                let isSame = (old.translated, old.label.peer) == (entry.translated, entry.label.peer)
                if isSame && !wasRejected || old.phase.hasEnded || old.phase == .closing { return }
                remove(old)
            }
            if tracker.add(entry, now: now) { noteLoaded(entry, now: now) }
        }
    }

    func requestLoad(of port: Tag) { view.withLock { _ = $0.unloaded.insert(port) } }

    func hasLoaded(_ port: Tag) -> Bool {
        view.withLock { $0.isCaughtUp && !$0.unloaded.contains(port) && $0.reloads[port] == nil }
    }

    /// Loads the translated connections of new ports before their next packets. Otherwise a datagram would look new and get another
    /// server, and a new connection could take the ports of an idle one.
    func loadPorts(now: UInt64) {
        if view.withLock({ $0.isCaughtUp ? nil : $0.replication })?.isCaughtUp != false {
            view.withLock {
                if !$0.isIdle, !exchange(&$0.isCaughtUp, with: true) { $0.unloaded = $0.scope.openingPorts }
            }
        }
        let (first, second) = view.withLock { ($0.unloaded, $0.reloads.filter { $1 <= now }.keys) }
        if first.isEmpty, second.isEmpty { return }
        withBatch(now) { batch in
            let (fabric, ports) = (batch.view.fabric, first.union(second))
            defer {
                view.withLock { view in
                    view.unloaded.subtract(first)
                    for port in ports { view.reloads[port] = first.contains(port) ? now + 1_000_000_000 : nil }
                }
            }
            let records = translations(from: ports.compactMap(fabric.port), fabric)
            if records.isEmpty { return }
            let routers = Dictionary(fabric.topology.routers.keys.map { (Tag.router($0), $0) }) { $1 }
            for (zone, records) in Dictionary(grouping: records, by: \.zone) {
                guard let router = routers[zone] else { continue }
                let any = fabric.topology.ports(of: router).first { !$0.path.isOutside }.flatMap {
                    fabric.port($0.path)
                }
                let outside = fabric.port(PortPath(outsideOf: router, on: fabric.localHost))
                for request in records.map(\.original) {
                    guard let start = Transit.isEntry(request.destination) ? outside : any,
                        let (port, key) = batch.simulator.origin(of: request, routerPort: start),
                        ports.contains(fabric.tag(port)),
                        let entry = entry(for: key, from: port, &batch)
                    else { continue }
                    if tracker.add(entry, now: now) { noteLoaded(entry, now: now) }
                }
            }
        }
    }

    /// The rows of open connections without SNAT whose clients may be at some ports.
    private func translations(from ports: [PortIndex], _ fabric: Fabric) -> [TranslationTable.Record] {
        let records = ports.map { fabric.ports[Int($0.value)] }
        let isAny = records.contains { $0.isRouter || $0.addressCount == 0 || $0.allowedCount > 0 }
        let addresses = Set(records.flatMap(fabric.addresses(of:)).map(\.address))
        return state.translations(limit: .max) {
            $0.original.source == $0.reply.destination && $0.life.isLoadable
                && (isAny || addresses.contains($0.original.source))
        }
    }

    private func entry(for request: FlowKey, from port: PortIndex, _ batch: inout Batch) -> DatapathConnection? {
        guard let zone = batch.view.scope.zones[batch.view.fabric.tag(port)],
            let (label, translated, rows) = batch.simulator.entry(for: request, from: port),
            let row = rows.first, let life = state.life(of: row, now: batch.now), life.isLoadable
        else { return nil }
        var entry = DatapathConnection(zone: zone, request.tuple, translated: translated, label, used: life.used)
        if life.phase == .unanswered { entry.phase = .unanswered }
        return entry
    }

    /// Gives a new connection to a published port another source port, because its server has one with the same tuple.
    ///
    /// - Parameter request: as the server gets it.
    /// - Returns: the new port.
    func resolveCollision(of request: ConnectionTuple, serverKey: UInt32, now: UInt64) -> UInt16? {
        let view = view.withLock { $0 }
        for router in view.fabric.topology.outsideRouters {
            guard let zone = view.scope.zones[.port(PortPath(outsideOf: router.path, on: view.fabric.localHost))],
                var entry = tracker.find(request.reversed, in: zone, now: now), entry.label.isClient,
                entry.label.peer == serverKey,
                entry.phase != .open
            else { continue }
            tracker.remove(entry)
            entry.used = now
            for attempt in 0..<UInt64(16) {
                // Below the ports that clients choose themselves.
                entry.translated.sourcePort = 1024 + UInt16(entry.tuple.directedHash(now &+ attempt) % 31_744)
                if tracker.add(entry, now: now) { return entry.translated.sourcePort }
            }
        }
        return nil
    }
}

extension ConnectionLife {
    fileprivate var isLoadable: Bool { phase == .open || ipProtocol == IPProtocol.udp }
}
