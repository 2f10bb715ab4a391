// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Topology
import Wire

/// Mirrors and captures between a NAT router and the client should show translated replies. On the fast path, however, a reply
/// is translated only at the end of its path, by the client's entry. So the client's host makes these copies, after that
/// lookup.
extension Simulator {
    struct CopiesAfterNAT {
        /// The mirror copies, each with the header that it would have if routers did the NAT.
        var copies: [(copy: MirrorCopy, header: FlowKey)] = []
        /// The header with which the reply would reach the client if routers did the NAT.
        var delivered = FlowKey()
        var mask = FlowMask()
        var tags: [Tag] = []
    }

    /// Finds the mirror copies to make of a reply, by simulating its connection's request and reply. Overwrites the verdict.
    ///
    /// - Parameter reply: the reply after the client's entry has translated it.
    mutating func copiesAfterNAT(of reply: FlowKey, to client: PortIndex, _ label: TrackingLabel) -> CopiesAfterNAT {
        let request = FlowKey(reply.tuple.reversed, from: reply.etherDestination, to: label.nextHopMAC)
        var trip = RoundTrip(client: client, request: request)
        var result = CopiesAfterNAT()
        // This request is never sent, so it must not wait for the next hop's MAC, which may have expired while the connection was
        // idle.
        let check = Assumption(role: .request, target: label.target, isUnconfirmed: true)
        let forward = walk(request, at: client, check, &trip)
        if let sent = soleDelivery {
            let translations = verdict.translations
            let assumption = Assumption(
                role: .reply, client: (reply.etherDestination, client),
                entryHost: isPublished(from: client) ? scope.ownEntryNumber : 0,
                edge: portRecords[Int(client.value)].tunnelKey,
                translations: translations.isEmpty ? nil : translations,
                isUnconfirmed: acceptsAnyEdge(forward, from: client, to: sent), block: forward.block)
            let found = walk(trip.reply(to: sent, translations), at: sent.port, assumption, &trip)
            if let back = soleDelivery {
                result.delivered = back.key
                result.copies = verdict.copies[(found.copiesBeforeNAT ?? verdict.copies.count)...].map {
                    ($0, verdict.headers[Int($0.header)].key)
                }
            }
        }
        (result.mask.bits, result.tags) = (trip.mask.bits.reversed, trip.tags)
        return result
    }

    /// Adds a reply's mirror copies to the verdict. Call this after emitting the reply, because it overwrites the current header.
    mutating func add(_ found: CopiesAfterNAT) {
        verdict.mask.formUnion(found.mask)
        for field in [FlowField.trackedPeer, .trackedTarget, .trackedNextHop] { verdict.mask.include(field) }
        addTags(found.tags)
        let delivered = found.delivered
        for (var copy, header) in found.copies {
            (key, written) = (original, FlowMask())
            (key.etherSource, key.etherDestination) = (header.etherSource, header.etherDestination)
            written.include(.etherSource)
            written.include(.etherDestination)
            if (header.ipSource, header.sourcePort) != (delivered.ipSource, delivered.sourcePort) {
                setSource(header.ipSource, port: header.sourcePort)
            }
            if header.ipDestination != delivered.ipDestination { setDestination(header.ipDestination, port: nil) }
            headerChanged()
            copy.header = headerNow()
            verdict.copies.append(copy)
        }
    }
}
