// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Topology
import Wire

/// TCP connections with a ``PortLoan``. Flows translate both directions by themselves.
extension Simulator {
    /// The loan that covers a new connection's source port, if any. Once a client has a loan, all its flows for new TCP
    /// connections match the source port's group. A flow for ports without a loan would otherwise also catch the ports that
    /// have one.
    mutating func loanToOpen(_ request: SourceRequest) -> PortLoan? {
        guard key.ipProtocol == IPProtocol.tcp, case let loans = state.openLoans(for: request), !loans.isEmpty else {
            return nil
        }
        verdict.mask.bits.sourcePort |= PortLoan.mask
        return loans.last { $0.covers(request.tuple.sourcePort) }
    }

    /// Translates a request by the loan that its entry's label names. Returns false if only rows can translate the packet.
    mutating func translateByLoan(_ request: SourceRequest, target: UInt32) -> Bool {
        verdict.mask.bits.sourcePort |= PortLoan.mask
        guard let loan = PortLoan(target: target, for: request) else { return obstruct(.otherTarget) }
        depend(on: loan.group.tag)
        guard assumed?.translated != nil || state.loan(of: loan.group) == loan else { return obstruct(.otherTarget) }
        apply(loan)
        return true
    }

    mutating func apply(_ loan: PortLoan) {
        depend(on: loan.group.tag)
        assumed?.loan = loan
        assumed?.lentTarget = loan.target
        setSource(loan.group.address, port: nil)
        key.sourcePort = loan.externalPort(of: key.sourcePort)
        written.bits.sourcePort |= PortLoan.mask
        headerChanged()
    }

    /// Translates a reply back to its client. Returns false if only rows can translate the packet.
    mutating func translateReplyByLoan(_ place: FilterContext) -> Bool {
        guard let loan = loanOfDestination(place) else { return obstruct(.sourceNAT) }
        verdict.mask.bits.destinationPort |= PortLoan.mask
        assumed?.loan = loan
        assumed?.lentTarget = loan.target
        guard assumed?.role == .reply else { return obstruct(.sourceNAT) }
        readAssumption()
        setDestination(loan.client, port: nil)
        key.destinationPort = loan.clientPort(of: key.destinationPort)
        written.bits.destinationPort |= PortLoan.mask
        headerChanged()
        return true
    }

    mutating func loanOfDestination(_ place: FilterContext) -> PortLoan? {
        guard key.ipProtocol == IPProtocol.tcp else { return nil }
        let group = PortLoan.Group(router: place.device, address: key.ipDestination, port: key.destinationPort)
        depend(on: group.tag)
        return state.loan(of: group)
    }
}
