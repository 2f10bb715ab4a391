// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Topology
import Wire

/// Mirrors and captures on the client's side of NAT. On the fast path, a reply is still untranslated when its simulation passes
/// them. So the owner's host makes their copies, after the lookup in the client's zone has translated the reply.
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
