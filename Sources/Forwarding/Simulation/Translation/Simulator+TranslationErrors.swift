// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Topology
import Wire

/// ICMP errors about translated packets. Each side gets the packet quoted in the form that it knows.
extension Simulator {
    /// Sends an error to the sender of the packet that it quotes, and quotes that packet as it was sent (RFC 5508 section 4).
    mutating func translateError(_ view: UnsafePointer<TranslationView>, _ place: FilterContext) -> Bool {
        verdict.isCacheable = false
        guard let quoted = current.quoted else { return true }
        guard let asked = translatorForm(of: quoted) else { return true }
        guard key.ipDestination == quoted.source else { return true }
        // An answer to the quoted packet would have the reverse tuple.
        let match = knownTranslation(asked.reversed, zone: place.device)
        // A connection to a floating address has state if its client's port may have been changed.
        if let floating = view.pointee.floating(key.ipDestination), isStateless(floating, at: place.inPort, view),
            match?.side != .original || match?.reply.source != floating.target
        {
            var inner = quoted
            inner.source = floating.target
            if isTracing {
                noteTranslation("ICMP error about \(quoted): DNAT to \(floating.target), floating IP", place)
            }
            setDestination(floating.target, port: nil)
            self.current.quoted = inner
            current.translating.errorQuote = translatorForm(of: inner)
            return true
        }
        guard let match else {
            verdict.missed.append(.translation(asked.reversed, zone: place.device))
            return true
        }
        let real = ConnectionTuple(
            source: match.original.source, destination: match.reply.source, sourcePort: match.original.sourcePort,
            destinationPort: match.reply.sourcePort, ipProtocol: match.original.ipProtocol)
        current.translating.quoteAtServer = match.side == .reply ? match.reply.reversed : match.reply
        switch match.side {
        case .reply:
            setDestination(match.original.source, port: nil)
            set(quoted: real)
            current.translating.errorQuote = match.original
            if match.isExternal { current.translating.externalReply = match }
            if match.reply.source != match.original.destination {
                current.translating.errorSource = match.original.destination
            }
        case .original:
            setDestination(match.reply.source, port: nil)
            set(quoted: real.reversed)
            current.translating.errorQuote = match.reply
            if match.reply.destination != match.original.source {
                current.translating.errorSource = match.reply.destination
            }
        }
        if isTracing { noteTranslation("ICMP error about \(quoted), related to \(match.original)", place) }
        return true
    }

    mutating func finishError(_ view: UnsafePointer<TranslationView>, _ place: FilterContext) {
        verdict.isCacheable = false
        if let quote = current.translating.errorQuote {
            set(quoted: quote)
            if let source = current.translating.errorSource { setSource(source, port: nil) }
        } else if let quoted = current.quoted,
            let floating = view.pointee.floating(of: quoted.destination, port: place.outPort)
        {
            // The error quotes a packet to the machine's own address, which is unknown outside.
            var inner = quoted
            inner.destination = floating.address
            self.current.quoted = inner
            setSource(floating.address, port: nil)
        } else {
            return
        }
        guard let quoted = current.quoted else { return }
        let carriesPorts = [IPProtocol.tcp, IPProtocol.udp, IPProtocol.sctp].contains(quoted.ipProtocol)
        var edit = verdict.edit ?? PayloadEdit()
        edit.quoted = EmbeddedPacket.Identity(
            source: quoted.source, destination: quoted.destination,
            ports: carriesPorts ? (quoted.sourcePort, quoted.destinationPort) : nil, queryID: current.queryID)
        verdict.edit = edit
    }

    /// Sets the quoted packet from a translator's tuple.
    private mutating func set(quoted tuple: ConnectionTuple) {
        var plain = tuple
        if tuple.ipProtocol == IPProtocol.icmp || tuple.ipProtocol == IPProtocol.icmpv6 {
            if tuple.destinationPort & TranslationForm.query != 0 {
                current.queryID = tuple.sourcePort
                (plain.sourcePort, plain.destinationPort) = (tuple.destinationPort & ~TranslationForm.query, 0)
            } else {
                current.queryID = tuple.destinationPort
                (plain.sourcePort, plain.destinationPort) = (0, tuple.sourcePort & ~TranslationForm.query)
            }
        }
        current.quoted = plain
    }
}
