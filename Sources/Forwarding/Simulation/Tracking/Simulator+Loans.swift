// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Topology
import Wire

/// Router SNAT for the TCP connections of busy workloads: see ``PortLoan``.
///
/// Flows translate both directions by themselves, and the client's entry only filters replies. The entry's label names the lent
/// SNAT ports, so that the node can hand the connection over to rows when the loan has ended.
extension Simulator {
    /// Applies a SNAT rule under an assumption, using a loan. Returns false if only rows can translate the packet.
    @inline(never)
    mutating func translateByLoan(_ request: SourceRequest?, _ place: FilterContext) -> Bool {
        guard scope.hasRecords, key.ipProtocol == IPProtocol.tcp, let request, let assumption = assumed,
            assumption.role != .reply, !current.translating.isRedirected, verdict.translations.isEmpty,
            current.ingressPort >= 0,
            key.ipSource == original.ipSource, has(key.ipSource, PortIndex(current.ingressPort))
        else { return obstruct(.sourceNAT) }
        verdict.mask.includeSource(prefix: 128)
        verdict.mask.bits.sourcePort |= PortLoan.mask
        guard let loan = loan(for: request, assumption) else { return false }
        assumed?.loan = loan
        let original = key.tuple
        setSource(loan.group.address, port: nil)
        key.sourcePort = loan.externalPort(of: key.sourcePort)
        written.bits.sourcePort |= PortLoan.mask
        headerChanged()
        use(original, key.tuple.reversed, isNew: true, isReturn: false, place)
        return true
    }

    private mutating func loan(for request: SourceRequest, _ assumption: Assumption) -> PortLoan? {
        if let target = assumption.target, target != 0 {
            readAssumption()
            if let loan = PortLoan(target: target, for: request) {
                depend(on: loan.group.tag)
                if assumption.translated != nil || assumption.loan ?? state.loan(of: loan.group) == loan { return loan }
            }
            _ = obstruct(.otherTarget)
            return nil
        }
        depend(on: request.borrowerTag)
        // A client's privileged source port gets no loan, because lent SNAT ports are never privileged.
        let mayBorrow = PortLoan.window(of: key.sourcePort) > 0
        let loan = mayBorrow ? assumption.loan ?? state.loan(for: request) : nil
        if let loan { depend(on: loan.group.tag) } else if key.isSYN, mayBorrow { wantedLoan = request }
        // Ask for a conntrack lookup only with a loan, or on an ECMP path, where a reservation may have to keep the connection's
        // route.
        if loan != nil || assumption.isSpread { readAssumption() }
        guard let loan, assumption.target == nil else {
            _ = obstruct(.sourceNAT)
            return nil
        }
        return loan
    }

    /// Translates a reply to a SNAT address back to its client under an assumption, using a loan. Returns false if only rows can
    /// translate the packet.
    @inline(never)
    mutating func translateReplyByLoan(_ place: FilterContext) -> Bool {
        guard scope.hasRecords, key.ipProtocol == IPProtocol.tcp else { return obstruct(.sourceNAT) }
        let group = PortLoan.Group(router: place.device, address: key.ipDestination, port: key.destinationPort)
        verdict.mask.bits.destinationPort |= PortLoan.mask
        depend(on: group.tag)
        guard let loan = assumed?.loan?.group == group ? assumed?.loan : state.loan(of: group) else {
            return obstruct(.sourceNAT)
        }
        assumed?.loan = loan
        guard assumed?.role == .reply else { return obstruct(.sourceNAT) }
        readAssumption()
        let reply = key.tuple
        setDestination(loan.client, port: nil)
        key.destinationPort = loan.clientPort(of: key.destinationPort)
        written.bits.destinationPort |= PortLoan.mask
        headerChanged()
        current.translating.match = TranslationMatch(original: key.tuple.reversed, reply: reply, side: .reply)
        use(key.tuple.reversed, reply, isNew: false, isReturn: true, place)
        return true
    }

    /// Whether the packet is a TCP segment for a lent SNAT port. The router must not answer it with a reset, because an entry may
    /// own its connection.
    mutating func isForLentPort(_ place: FilterContext) -> Bool {
        key.ipProtocol == IPProtocol.tcp && !isOpening && key.ipFragment != FragmentKind.later
            && state.loan(of: .init(router: place.device, address: key.ipDestination, port: key.destinationPort)) != nil
    }

    /// Whether any router has lent a packet's destination port.
    mutating func meetsLoan(_ packet: FlowKey) -> Bool {
        packet.ipProtocol == IPProtocol.tcp && state.isLent(packet.destinationPort, of: packet.ipDestination)
    }

    /// Whether a SYN would take the fast path with a loan. Overwrites the verdict.
    package mutating func benefits(from loan: PortLoan, _ packet: borrowing SimulatedPacket, at port: PortIndex) -> Bool
    {
        guard let zone = scope.zones[fabric.tag(port)] else { return false }
        let obstacle = attempt(packet, at: port, zone, Assumption(role: .opening, loan: loan))
        return obstacle == nil && verdict.tracking?.role == .opening
    }
}
