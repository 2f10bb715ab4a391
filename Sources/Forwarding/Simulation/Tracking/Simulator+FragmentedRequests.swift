// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Topology
import Wire

/// UDP sessions that begin with a fragmented datagram. Fragments bypass conntrack, so no flow can detect a collision in the
/// server's zone, or create an entry there. The server's node checks and reserves the tuple instead.
extension Simulator {
    /// Whether the last simulated packet is a UDP datagram that must be fragmented on output, or is a datagram's first fragment.
    package var isFragmentedDatagram: Bool {
        mutating get {
            original.ipProtocol == IPProtocol.udp && original.ipFragment != FragmentKind.later
                && (original.ipFragment == FragmentKind.first || verdict.fragmentSize > 0)
        }
    }

    /// Whether the last simulated packet is a fragmented UDP request that firewalls track, without NAT. Fragments bypass
    /// conntrack, so rows own its session. Without reservations, the session's unfragmented datagrams and replies would look
    /// like openings, and create entries that track it a second time.
    package var isPlainFragmentedRequest: Bool {
        mutating get {
            verdict.translations.isEmpty && isFragmentedDatagram && !verdict.connections.isEmpty
                && !verdict.connections.contains(where: \.isReturn)
        }
    }

    /// Asks a remote server's host to reserve the tuple of the last simulated request.
    ///
    /// - Returns: for a local server, its port and the tuple that the caller has to reserve; otherwise `nil`.
    package mutating func requestServerReservation() -> (server: PortIndex, tuple: ConnectionTuple)? {
        let isPlain = isPlainFragmentedRequest
        guard let delivery = isPlain ? soleDelivery : deliveryReservedAtServer, !delivery.key.hasVLAN,
            zoneObstacle(at: delivery.port) == nil
        else { return nil }
        guard case .remote(let host, let key) = verdict.outputs[0].destination else {
            return (delivery.port, delivery.key.tuple)
        }
        let kind: TunnelKeys.Tracked = isPlain ? .request : .reserved
        verdict.outputs[0].destination = .remote(host, key: key | kind.rawValue)
        verdict.isCacheable = false
        return nil
    }

    mutating func arriveFragmented(
        at server: PortIndex, _ kind: TunnelKeys.Tracked, from host: TrackingScope.EntryHost?
    ) {
        verdict.isCacheable = false
        guard verdict.outputs.first?.destination == .local(server) else {
            // The server's port is no longer here. Drop a request that needs a collision check instead of relaying it, because
            // the port's new host couldn't return it to its sender.
            if kind.isArbitrated { refuse(verdict.drop ?? .notHere) }
            return
        }
        guard let host, let zone = scope.zones[fabric.tag(server)] else { return }
        if state.isRestoring(portRecords[Int(server.value)].tunnelKey) { return awaitRestore(of: server) }
        let pass = TrackingPass(kind.isArbitrated ? .reserved : .request, zone: zone, entryHost: host.number)
        verdict.tracking = Tracking(task: .reserveTuple(server: server, pass))
    }

    /// Simulates a request whose tuple is taken at its server, on its way back to the sender's host.
    package mutating func simulateReturned(
        _ packet: borrowing SimulatedPacket, from server: PortIndex, _ pass: TrackingPass
    ) {
        begin(packet)
        sendBack(from: server, pass)
        finish()
    }
}
