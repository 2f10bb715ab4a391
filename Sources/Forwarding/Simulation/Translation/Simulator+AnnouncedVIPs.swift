// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Topology
import Wire

/// Connections to announced VIPs. Hosts send them to the router untranslated, so any host can be a connection's edge.
///
/// | owner | replies leave by | changes when |
/// |---|---|---|
/// | the first edge's entry | the host that the server's entry names | a request comes in elsewhere, or that host fails |
/// | rows, from then on | the host that has stamped the row last | a request comes in elsewhere: that host stamps the row |
extension Simulator {
    /// The entry address of the host that sends a reply which rows translate.
    mutating func edge(of match: TranslationMatch, _ view: UnsafePointer<TranslationView>) -> IPAddress? {
        depend(on: TrackingScope.tag)
        depend(onServer: match.original.destination, view)
        guard let eligible = fabric.frontend(of: match.original, view)?.announcers else {
            current.translating.externalReply = nil
            return nil
        }
        let hosts = scope.entryHosts.values.filter { eligible.isEmpty || eligible.contains($0.name) }
        let last = match.remoteEdge.flatMap { scope.hostsByOrigin[$0] }
        let preferred = [last, fabric.localHost].compactMap { name in hosts.first { $0.name == name } }
        let host =
            preferred.first { canReach($0) } ?? hosts.sorted { $0.name < $1.name }.first { canReach($0) }
            ?? preferred.first
        return host.map { Transit.address(Int($0.number), match.original.family) }
    }

    /// Whether a reply's entry names a failed host, and another host can send it.
    mutating func hasLostEdge(_ number: UInt16) -> Bool {
        guard current.ingressPort >= 0, let host = scope.entryHosts.values.first(where: { $0.number == number }),
            !canReach(host)
        else { return false }
        for field in [FlowField.sourcePort, .destinationPort] { verdict.mask.include(field) }
        verdict.mask.includeSource(prefix: 128)
        verdict.mask.includeDestination(prefix: 128)
        let server = fabric.trackingID(of: PortIndex(current.ingressPort))
        return state.record(of: original.tuple, sentBy: server)?.value.traits.contains(.external) == true
    }

    private mutating func canReach(_ host: TrackingScope.EntryHost) -> Bool {
        if host.name == fabric.localHost { return true }
        depend(on: .path(host: .host(host.name)))
        return state.canReach(.host(host.name))
    }

    /// Whether the packet goes to a host, from an announced VIP's address and port.
    mutating func isExternalReply(at port: PortIndex) -> Bool {
        guard portRecords[Int(port.value)].isOutside, let view = fabric.translation(at: port) else { return false }
        depend(on: view.pointee.router)
        guard view.pointee.hasVIPObjects, readAddress(isSource: true, in: view.pointee.frontends, view)
        else { return false }
        verdict.mask.include(.sourcePort)
        return hasPorts && fabric.isExternal(key.tuple.reversed, at: port)
    }

    /// Tells the host that the packet replies to an external client, although the host may never have seen that client.
    /// No workload can choose the MAC that a router sends from.
    mutating func vouchForReply() {
        key.etherSource = Transit.replyMAC
        written.include(.etherSource)
        headerChanged()
    }
}
