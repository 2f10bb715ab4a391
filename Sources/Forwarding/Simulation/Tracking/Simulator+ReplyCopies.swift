// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Topology
import Wire

/// Mirrors and captures on the client's side of NAT. A reply passes them before the owner's entry has translated it, so the owner's
/// host makes their copies, after the lookup.
extension Simulator {
    struct CopiesAfterNAT {
        /// Each with the header that it would have if routers did the NAT.
        var copies: [(copy: MirrorCopy, header: FlowKey)] = []
        /// The header with which such a reply would arrive.
        var delivered = FlowKey()
        var mask = FlowMask()
        var tags: [Tag] = []
    }

    /// Overwrites the verdict.
    ///
    /// - Parameter reply: after NAT.
    mutating func copiesAfterNAT(of reply: FlowKey, to client: PortIndex, _ label: TrackingLabel) -> CopiesAfterNAT {
        let request = FlowKey(reply.tuple.reversed, from: reply.etherDestination, to: label.nextHopMAC)
        var trip = RoundTrip(client: client, request: request)
        var result = CopiesAfterNAT()
        let forward = walk(request, at: client, Assumption(role: .request, target: label.target), &trip)
        if let sent = soleDelivery {
            let translations = verdict.translations
            let assumption = Assumption(
                role: .reply, client: (reply.etherDestination, client),
                entryHost: isPublished(from: client) ? scope.ownEntryNumber : 0,
                edge: portRecords[Int(client.value)].tunnelKey,
                translations: translations.isEmpty ? nil : translations,
                isUnconfirmed: acceptsAnyEdge(forward, from: client, to: sent), loan: forward.loan)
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

    /// Call this after the reply itself was emitted.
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
