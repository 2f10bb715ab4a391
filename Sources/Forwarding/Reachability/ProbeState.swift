// SPDX-License-Identifier: Apache-2.0
import FlowTables
import Simulation
import Topology
import Wire

/// The flow state of a network with one connection, in which all neighbors answer.
final class ProbeState: FlowStateView, @unchecked Sendable {  // belongs to the thread of its search
    /// The MAC of whoever is behind a router's port.
    static let outsideMAC = Transit.hostMAC

    let choices = Choices()
    /// The state that the first packet began.
    var connections: [ConnectionUse] = []
    var translations: [TranslationUse] = []
    /// The machines that may answer for undeclared addresses, by the ports of their broadcast domain.
    var answerers: [Tag: [Terminal]] = [:]
    var edges: Set<Tag> = []
    var stations: [MACAddress: (bridge: Tag, port: Tag)] = [:]
    var client: (port: PortPath, address: IPAddress)?
    /// The names for which the client has resolved its destination.
    var resolvedNames: [String] = []

    func names(of answer: ResolvedName.Answer, at port: Tag) -> [String] { resolvedNames }

    func port(of mac: MACAddress, vlan: UInt16, bridge: Tag) -> Tag? {
        stations[mac].flatMap { $0.bridge == bridge ? $0.port : nil }
    }

    func neighbor(_ address: IPAddress, port: Tag) -> NeighborState {
        if edges.contains(port) { return .at(Self.outsideMAC) }
        let all = (answerers[port] ?? []).filter {
            $0.spare.contains(address.number) || $0.declared.isEmpty && $0.beyond.contains(address.number)
        }
        if address == client?.address, let own = all.first(where: { $0.port.path == client?.port }) {
            return .at(own.port.mac)
        }
        return all.isEmpty ? .unreachable : .at(all[choices.pick(among: all.count)].port.mac)
    }

    func connection(_ tuple: ConnectionTuple, zone: Tag, flags: UInt16) -> ConnectionMatch? {
        connections.first { $0.zone == zone && ($0.tuple == tuple || $0.tuple == tuple.reversed) }.map {
            ConnectionMatch(isReturn: $0.tuple != tuple)
        }
    }

    func translation(_ tuple: ConnectionTuple, zone: Tag) -> TranslationMatch? {
        translations.first { $0.zone == zone && $0.reply == tuple }.map {
            TranslationMatch(original: $0.original, reply: $0.reply, side: .reply)
        }
    }

    func hasDirect(to address: IPAddress, zone: Tag) -> Bool {
        translations.contains { $0.zone == zone && $0.isFirstDirect && $0.original.destination == address }
    }

    func source(for request: SourceRequest) -> SourceChoice {
        let port = min(max(request.tuple.sourcePort, request.ports.first), request.ports.last)
        return .found(request.first.advanced(by: choices.pick(among: request.count)), port)
    }
}
