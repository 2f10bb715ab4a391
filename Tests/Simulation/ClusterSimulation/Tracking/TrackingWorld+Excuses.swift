// SPDX-License-Identifier: Apache-2.0
import Agent
import TestSupport
import Topology
import Wire

/// The connections that may break, because a crash, a flush or a partition has taken the only copy of their state.
extension TrackingWorld {
    /// Gives up the connections whose state is only on a host that is about to lose it.
    ///
    /// - Parameters:
    ///   - lost: the hosts whose tables don't count.
    ///   - keepsEntries: whether the datapath's entries survive, so that only rows are lost.
    func excuseUnreplicated(
        on host: FlowHost, outside lost: [FlowHost], keepsEntries: Bool = false,
        where isMeant: (Connection) -> Bool = { _ in true }
    ) {
        var excused: [Connection] = []
        for one in connections + finished.suffix(50) where !keepsEntries && isMeant(one) {
            guard let seen = one.seen?.tuple, cluster.host(of: one.client) === host,
                one.phase == .closing, cluster.hasLaggingRecord(of: one.tuple, at: one.client)
            else { continue }
            unended.insert(seen)
        }
        // The same for a predecessor whose client has opened its tuple again, and reached another server.
        for one in connections where !keepsEntries && one.isTCP && isMeant(one) && cluster.host(of: one.client) === host
        {
            guard let seen = one.seen?.tuple else { continue }
            unended.formUnion(cluster.recordedDeliveries(of: one.tuple, by: host).subtracting([seen]))
        }
        for (index, one) in connections.enumerated() where isMeant(one) {
            guard let arrival = one.seen, case let seen = arrival.tuple else { continue }
            if !keepsEntries, !one.phase.isAnswered, cluster.host(of: arrival.port) === host {
                connections[index].hasLostClaim = true
            }
            if !keepsEntries, cluster.hasRecord(by: host, contradicting: one.tuple, seen) {
                connections[index].excuse = "sole copy of its predecessor's end lost"
            }
            if !lost.isEmpty, cluster.hasSoleVersion(host, of: seen) {
                connections[index].excuse = "only its predecessor had a copy"
            }
            let isOwnedByEntry = cluster.hasEntry(one.tuple, at: one.client)
            // A flush leaves the rows, and a node's crash the kernel's entries.
            if isOwnedByEntry ? keepsEntries || cluster.host(of: one.client) !== host : lost.isEmpty { continue }
            let lacksOwnRecord = isOwnedByEntry && one.isTCP && !cluster.hasRecord(of: one.tuple, ownedBy: one.client)
            if !lacksOwnRecord, cluster.hasCopy(of: one.tuple, arrival, isEntry: isOwnedByEntry, outside: lost) {
                if one.phase.isAnswered, !isOwnedByEntry,
                    !cluster.hasCopy(
                        of: one.tuple, arrival, isEntry: false, outside: lost, isEstablished: true)
                {
                    connections[index].lostMilestones = one.isTCP ? [.reply, .acknowledgement] : [.reply]
                }
                if !isOwnedByEntry { connections[index].lastReplicatedUse = cluster.lastUse(of: seen, outside: lost) }
                continue
            }
            // Sweeps must have replicated what has been open or in use for long enough.
            require(
                !isOwnedByEntry || one.phase != .open || cluster.loss.gossip > 0
                    || cluster.now < max(one.lastPacket, unsteadyUntil) + 2 * FlowWorld.second,
                "\(one.tuple) has no record after two seconds")
            excused.append(one)
        }
        // A silent UDP session goes on if its client uses the same ports again.
        for one in finished where !one.isTCP && !lost.isEmpty && isMeant(one) && cluster.host(of: one.client) === host {
            guard let arrival = one.seen, !cluster.hasEntry(one.tuple, at: one.client),
                cluster.now < one.lastPacket + 2 * FlowWorld.second,
                !cluster.hasCopy(of: one.tuple, arrival, isEntry: false, outside: lost)
            else { continue }
            abandoned.insert(one.tuple)
        }
        for one in excused { abandon(one, "sole copy lost") }
    }

    /// Until its next step, a node doesn't know of a flush. Its flows meanwhile take any SYN or datagram for a new connection, and
    /// the zone that alone could tell which source ports are taken is empty.
    func noteFlushWindow(_ one: inout Connection) {
        guard let (host, until, noticed) = unnoticedFlush, cluster.now <= until, !one.isTCP || one.seen == nil,
            ([one.client] + one.servers).contains(where: { cluster.host(of: $0) === host }),
            host.node?.collector.counters.flushes == noticed
        else { return }
        one.excuse = "met a flushed table"
        for index in connections.indices where connections[index].tuple.sourcePort == one.tuple.sourcePort {
            connections[index].excuse = one.excuse
        }
    }

    func excuse(for one: Connection) -> String? {
        if let use = one.lastReplicatedUse, cluster.now >= use + UInt64(one.phase.seconds) * FlowWorld.second {
            return "sole copy of its last use lost"
        }
        guard one.hasLostClaim, let seen = one.seen?.tuple,
            cluster.hosts.contains(where: { cluster.hasRecord(by: $0, contradicting: one.tuple, seen) })
        else { return one.excuse }
        return "sole copy of its claim lost"
    }

    /// Reports a packet that didn't arrive as it should.
    func fail(_ one: Connection, _ text: @autoclosure () -> String) {
        if let reason = excuse(for: one) { return abandon(one, reason) }
        require(false, text())
    }

    func abandon(_ one: Connection, _ reason: String) {
        connections.removeAll { $0.tuple == one.tuple && $0.client == one.client }
        abandoned.insert(one.tuple)
        counts["excused: \(reason)", default: 0] += 1
        say("  \(one.tuple): \(reason)")
    }
}
