// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Topology
import Wire

/// Conversions between a client's entry and the rows of its connection. All of them overwrite the verdict.
extension Simulator {
    /// Where the requests of an entry go now.
    package enum EntryPath {
        case delivered([PathRow])
        /// The entry's server is no longer a target.
        case retargeted
        /// Requests are dropped or wait. That may be temporary.
        case blocked
    }

    /// - Parameters:
    ///   - tuple: of requests before NAT.
    ///   - sourcePort: after NAT.
    package mutating func path(
        of tuple: ConnectionTuple, sourcePort: UInt16, _ label: TrackingLabel, from port: PortIndex
    ) -> EntryPath {
        let request = SimulatedPacket(FlowKey(tuple, from: label.clientMAC, to: label.nextHopMAC))
        let found = walk(
            request, at: port, assuming: Assumption(role: .request, target: label.target, sourcePort: sourcePort))
        if found.obstacle == .otherTarget { return .retargeted }
        guard let delivery = soleDelivery else { return .blocked }
        let now = clientCommit(to: delivery, in: 0)?.label
        return now?.target != label.target ? .retargeted : now?.peer == label.peer ? .delivered(pathRows) : .blocked
    }

    /// The entry for a connection that rows know; `nil` if the datapath can't track it.
    package mutating func entry(for request: FlowKey, from port: PortIndex) -> (
        label: TrackingLabel, translated: ConnectionTuple, rows: [PathRow]
    )? {
        walk(SimulatedPacket(request), at: port)
        guard let delivery = loadableDelivery(from: port), let commit = clientCommit(to: delivery, in: 0),
            roundTripObstacle(from: port, delivery, commit) == nil
        else { return nil }
        var translated = commit.label.target == 0 ? request.tuple : delivery.key.tuple
        translated.sourcePort = delivery.key.sourcePort
        return (commit.label, translated, pathRows)
    }

    /// The delivery of the last simulated request, if rows decided it and an entry might replace them.
    mutating func loadableDelivery(from port: PortIndex) -> Delivery? {
        guard isKnownConnection, !verdict.connections.contains(where: \.isReturn), verdict.logs.isEmpty,
            verdict.translations.allSatisfy({ !$0.isReturn && $0.original.source == $0.reply.destination }),
            let delivery = soleDelivery, fabric.isTrackable(delivery.port),
            capacityObstacle(from: port, to: delivery.port) == nil
        else { return nil }
        return delivery
    }

    /// Whether rules drop the requests of an entry when only rows tell their state.
    package mutating func isFilteredByRows(_ tuple: ConnectionTuple, _ label: TrackingLabel, from port: PortIndex)
        -> Bool
    {
        walk(SimulatedPacket(FlowKey(tuple, from: label.clientMAC, to: label.nextHopMAC)), at: port)
        return verdict.drop == .filtered || verdict.drop == .filterRejected
    }

    /// Whether the last simulated packet is forwarded by rows that all exist.
    var isKnownConnection: Bool {
        mutating get {
            !verdict.outputs.isEmpty && !verdict.beginsConnection
                && !(verdict.connections.isEmpty && verdict.translations.isEmpty)
        }
    }

    /// The local port and the header that a translated connection's requests come in with, judging by the route of its replies.
    ///
    /// - Parameter routerPort: any port of the translating router, or its port to this host for a published connection.
    package mutating func origin(of request: ConnectionTuple, routerPort: PortIndex) -> (
        port: PortIndex, request: FlowKey
    )? {
        let port = portRecords[Int(routerPort.value)]
        if port.isOutside { return (routerPort, FlowKey(request, from: Transit.hostMAC, to: port.mac)) }
        assumed = Assumption(role: .reply)
        simulateGenerated(
            SimulatedPacket(FlowKey(request.reversed, from: port.mac, to: .zero)), leaving: routerPort, isRouted: true)
        assumed = nil
        guard let found = soleDelivery, verdict.outputs[0].destination == .local(found.port) else { return nil }
        return (found.port, found.key.reply)
    }
}
