// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Simulation
import Topology
import Wire

/// A connection that can be opened.
struct Reached: Hashable {
    var client: String
    var source: IPAddress
    var destination: IPAddress
    var ipProtocol: UInt8
    var port: UInt16
    var server: String
}

/// Simulates every connection of a small header space by itself, in the whole topology.
final class SinglePackets {
    private final class Rows: FlowStateView, @unchecked Sendable {  // one thread uses it
        var learned: [Learned] = []
        var turn: UInt64 = 0

        func port(of mac: MACAddress, vlan: UInt16, bridge: Tag) -> Tag? { nil }
        func neighbor(_ address: IPAddress, port: Tag) -> NeighborState { .at(SinglePackets.stranger) }
        func turn(of pool: Tag) -> UInt64 { turn }
        func source(for request: SourceRequest) -> SourceChoice { .found(request.first, 40_000) }
        func connection(_ tuple: ConnectionTuple, zone: Tag, flags: UInt16) -> ConnectionMatch? {
            for case .connection(tuple.reversed, zone, _) in learned { return ConnectionMatch(isReturn: true) }
            return nil
        }
        func translation(_ tuple: ConnectionTuple, zone: Tag) -> TranslationMatch? {
            for case .translation(let use, _) in learned where use.zone == zone && use.reply == tuple {
                return TranslationMatch(original: use.original, reply: use.reply, side: .reply)
            }
            return nil
        }
        func hasDirect(to address: IPAddress, zone: Tag) -> Bool { !learned.isEmpty }
    }

    static let services: [(ipProtocol: UInt8, port: UInt16)] =
        [(1, 0), (46, 0), (47, 0), (48, 0)] + (79...83).flatMap { [(6, $0), (17, $0)] }
    private static let stranger = MACAddress(bits: 0x0200_0000_0099)
    private let rows = Rows()
    private let fabric: Fabric
    private var simulator: Simulator
    private(set) var reached: Set<Reached> = []

    init(_ topology: Topology, _ network: RandomNetwork) {
        fabric = Fabric(topology, localHost: "h1")
        simulator = Simulator(fabric: fabric, state: rows)
        let destinations = network.destinations
        for client in topology.ports.values where client.host != nil {
            for source in client.kind == .router ? network.strangers : [client.addresses[0].address] {
                for destination in destinations where destination != source {
                    for (ipProtocol, port) in Self.services {
                        connect(
                            client,
                            ConnectionTuple(
                                source: source, destination: destination, sourcePort: 40_000, destinationPort: port,
                                ipProtocol: ipProtocol))
                    }
                }
            }
        }
    }

    private func connect(_ client: Port, _ tuple: ConnectionTuple) {
        for turn in UInt64(0)...(tuple.ipProtocol == IPProtocol.tcp ? 1 : 0) {
            (rows.learned, rows.turn) = ([], turn)
            guard let (server, seen) = send(tuple, from: client, isAnswer: false) else { continue }
            rows.learned = simulator.verdict.learned
            guard let (receiver, back) = send(seen.reversed, from: server, isAnswer: true),
                receiver.path == client.path, back.source == tuple.destination, back.destination == tuple.source
            else { continue }
            reached.insert(
                Reached(
                    client: "\(client.path)", source: tuple.source, destination: tuple.destination,
                    ipProtocol: tuple.ipProtocol, port: tuple.destinationPort, server: "\(server.path)"))
        }
    }

    private func send(_ tuple: ConnectionTuple, from port: Port, isAnswer: Bool) -> (Port, ConnectionTuple)? {
        guard let index = fabric.port(port.path) else { return nil }
        let (source, target, network) = (tuple.source, tuple.destination, port.addresses[0].network)
        let hop = network.contains(target) ? target : network.address.advanced(by: 1)
        let own = port.kind == .router ? Self.stranger : port.mac
        let next =
            port.kind == .router
            ? port.mac
            : fabric.neighbor(bridge: fabric.ports[Int(index.value)].device, vlan: 0, address: hop)?.mac ?? .zero
        let frame =
            switch tuple.ipProtocol {
            case 6:
                Frame.tcp(
                    etherSource: own, etherDestination: next, source: source, destination: target,
                    sourcePort: tuple.sourcePort, destinationPort: tuple.destinationPort, flags: isAnswer ? 0x12 : 2)
            case 17:
                Frame.udp(
                    etherSource: own, etherDestination: next, source: source, destination: target,
                    sourcePort: tuple.sourcePort, destinationPort: tuple.destinationPort, data: [])
            case 1, 58:
                Frame.icmp(
                    etherSource: own, etherDestination: next, source: source, destination: target,
                    type: source.family == .ipv4 ? (isAnswer ? 0 : 8) : isAnswer ? 129 : 128, code: 0,
                    rest: 40_000 << 16, data: [])
            default:
                Frame.ip(
                    etherSource: own, etherDestination: next, source: source, destination: target,
                    ipProtocol: tuple.ipProtocol, payload: [0, 0, 0, 0])
            }
        frame.withUnsafeBytes { bytes in
            var layout = PacketLayout()
            let key = FlowKey(parsing: bytes.bytes, layout: &layout)
            simulator.simulate(
                SimulatedPacket(key: key, layout: layout, bytes: bytes.bytes, length: layout.networkLength), at: index)
        }
        guard let output = simulator.verdict.outputs.first, case .local(let exit) = output.destination else {
            return nil
        }
        return fabric.topology.ports[fabric.path(exit)].map {
            ($0, simulator.verdict.headers[Int(output.header)].key.tuple)
        }
    }
}
