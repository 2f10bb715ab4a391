// SPDX-License-Identifier: Apache-2.0
import Datapath
import Fabric
import FlowState
import FlowTables
import Linux
import Simulation
import Topology
import Wire

extension Agent {
    /// Ends a connection in a tenant's devices, with the other forms that translations give it. Returns false if this host
    /// doesn't know it.
    @available(*, noasync)
    package func end(_ tuple: ConnectionTuple, of tenant: String) -> Bool {
        collectConnections()
        let routers = Set(topology.routers.keys.filter { $0.tenant == tenant }.map(Tag.router))
        let devices = routers.union(topology.bridges.keys.filter { $0.tenant == tenant }.map(Tag.bridge))
        var forms: Set = [tuple, tuple.reversed]
        var endings: Set<Ending> = []
        var isGrowing = true
        while isGrowing {
            let rows = state.translations(limit: .max) { [forms] in
                routers.contains($0.zone) && (forms.contains($0.original) || forms.contains($0.reply))
            }
            let count = forms.count
            for row in rows {
                endings.formUnion([row.original, row.reply].map { Ending($0, in: row.zone) })
                forms.formUnion([row.original, row.reply].flatMap { [$0, $0.reversed] })
            }
            isGrowing = forms.count > count
        }
        let rows = state.connections(limit: .max) { [forms] in devices.contains($0.zone) && forms.contains($0.tuple) }
        endings.formUnion(rows.map { Ending($0.tuple, in: $0.zone) })
        collector.end(endings, in: fabric, now: monotonicNanoseconds())
        stateChanged(state.end(endings, now: monotonicNanoseconds()))
        return !endings.isEmpty
    }
}

extension PacketThread {
    /// Resets a segment of a connection that was ended. Rules might let it begin the connection again.
    func refuseIfEnded(_ packet: borrowing UpcallPacket, at port: PortIndex, _ thread: any DatapathThread) {
        let key = packet.key
        guard key.ipProtocol == IPProtocol.tcp, !isArrival(key),
            key.tcpFlags & (TCPFlags.syn | TCPFlags.ack | TCPFlags.rst) == TCPFlags.ack,
            simulator.verdict.missed.contains(where: { state.wasEnded($0) && !isOnlyDoubted($0) })
        else { return }
        simulator.refuse(.connectionEnded)
        let acknowledgement = Int(packet.layout.transport) + 8
        guard !key.hasVLAN, packet.bytes.count >= acknowledgement + 4, let number = epoch.number(of: port),
            mayAnswer(port)
        else { return }
        let reset = Frame.tcp(
            etherSource: key.etherDestination, etherDestination: key.etherSource, source: key.ipDestination,
            destination: key.ipSource,
            sourcePort: key.destinationPort, destinationPort: key.sourcePort,
            sequence: UInt32(bigEndian: packet.bytes.loadUnaligned(fromByteOffset: acknowledgement, as: UInt32.self)),
            flags: UInt8(TCPFlags.rst))
        thread.execute([.output(number)], on: OwnedPacket(bytes: reset))
    }

    /// Whether the last simulated packet has matched a row that it also asks for. An ended connection has no rows, so that row
    /// belongs to a later connection with the same tuple.
    private func isOnlyDoubted(_ missed: MissedState) -> Bool {
        simulator.verdict.translations.contains { !$0.isNew && missed == .translation($0.original, zone: $0.zone) }
    }
}
