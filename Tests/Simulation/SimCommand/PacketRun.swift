// SPDX-License-Identifier: Apache-2.0
import ArgumentParser
import Fabric
import FlowState
import FlowTables
import Simulation
import TestSupport
import Topology
import Wire

/// Packets of one kind, simulated one after the other, for a tool that counts instructions. `Tests/System/Floors` compares two runs of
/// different length, so that the cost of starting drops out.
struct PacketRun {
    enum Kind: String, CaseIterable, ExpressibleByArgument {
        /// From port to port of one bridge, by tunnel.
        case bridge
        /// Through three routers of three tenants.
        case routers
        /// First packets of connections: filtered by state, and their source translated.
        case stateful
    }

    var kind: Kind
    var count: Int

    /// ``Drawings/translating`` with a firewall on its router.
    private static let stateful =
        Drawings.translating + """

                    inbound: f
                    outbound: f
                chains:
                  f:
                    - { state: [established, related], action: accept }
                    - { protocol: tcp, destinationPort: [80, 443], state: new, action: accept }
                    - { action: drop }
            """

    func run() throws {
        switch kind {
        case .bridge: try datagrams(Drawings.bridge, port: "t/b/one", to: "t/b/far", destination: "10.0.1.3")
        case .routers: try datagrams(Drawings.routers, port: "t/a/vm", to: "t/gw/a", destination: "10.3.200.1")
        case .stateful: try connections()
        }
    }

    /// Datagrams of 256 flows.
    private func datagrams(_ drawing: String, port: String, to: String, destination: String) throws {
        let topology = try draw(drawing)
        let fabric = Fabric(topology, localHost: "h1")
        guard let from = PortPath(port), let own = topology.ports[from], let index = fabric.port(from),
            let next = PortPath(to).flatMap({ topology.ports[$0] }), let source = own.addresses.first?.address,
            let target = IPAddress(destination)
        else { throw ValidationError("the drawing has no such ports") }
        let frames = (0..<256).map { number in
            Frame.udp(
                etherSource: own.mac, etherDestination: next.mac, source: source, destination: target,
                sourcePort: UInt16(1000 + number), destinationPort: 53, data: [UInt8](repeating: 0, count: 18))
        }
        var simulator = Simulator(fabric: fabric, state: KnownNeighbors())
        for number in 0..<count { try simulate(frames[number & 255], at: index, &simulator) }
    }

    /// First packets of connections from one machine, each of which is noted before the next comes.
    private func connections() throws {
        let topology = try draw(Self.stateful)
        let fabric = Fabric(topology, localHost: "h1")
        guard let from = PortPath("t/a/one"), let own = topology.ports[from], let index = fabric.port(from),
            let router = DevicePath("t/gw"),
            let next = topology.ports(of: router).first(where: { $0.path.name == "a" }),
            let source = own.addresses.first?.address
        else { throw ValidationError("the drawing has no such ports") }
        let state = StateTable(seed: 1)
        let blocks = Array(PortBlock.blocks(of: .translation))
        for address in ["203.0.113.5", "203.0.113.6"].compactMap({ IPAddress($0) }) {
            state.withPorts { $0.set(TranslationPorts.Key(zone: .router(router), address: address), blocks, now: 1) }
        }
        let owner = fabric.owner(of: index)
        var simulator = Simulator(fabric: fabric, state: state)
        var frame = Frame.tcp(
            etherSource: own.mac, etherDestination: next.mac, source: source,
            destination: IPAddress(IPv4Address(bits: 0xc633_6401)), sourcePort: 0, destinationPort: 443)
        for number in 0..<count {
            // Written in place: to make each frame anew would cost half as much as to simulate it.
            frame[33] = UInt8(1 + number >> 14)
            (frame[34], frame[35]) = (UInt8(0x40 + number >> 8 & 0x3f), UInt8(number & 0xff))
            try simulate(frame, at: index, &simulator)
            var newEntries = NewLogEntries()
            for learned in simulator.verdict.learned {
                _ = state.learn(learned, owner: owner, now: 1, newEntries: &newEntries)
            }
        }
    }

    private func simulate(_ frame: [UInt8], at port: PortIndex, _ simulator: inout Simulator) throws {
        frame.withUnsafeBytes { bytes in
            var layout = PacketLayout()
            let key = FlowKey(parsing: bytes.bytes, layout: &layout)
            simulator.simulate(
                SimulatedPacket(key: key, layout: layout, bytes: bytes.bytes, length: layout.networkLength), at: port)
        }
        guard simulator.verdict.outputs.count == 1 else {
            throw ValidationError("a packet didn't get through: \(simulator.verdict.drop?.rawValue ?? "no reason")")
        }
    }
}
