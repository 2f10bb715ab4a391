// SPDX-License-Identifier: Apache-2.0
import Fabric
import Simulation
import TestSupport
import Topology
import Wire

/// Simulates frames in a topology whose ports are all on the host h1.
struct Probes {
    private let fabric: Fabric

    /// A frame that leaves the virtual network, or reaches a mirror's target.
    struct Exit: Equatable {
        var port: PortPath
        var frame: [UInt8]

        /// The outer tag; `nil` if the frame has none.
        var vlan: UInt16? { frame[12...13] == [0x81, 0] ? UInt16(frame[14] & 15) << 8 | UInt16(frame[15]) : nil }
    }

    init(_ topology: Topology) { fabric = Fabric(topology, localHost: "h1") }

    /// The frames that a frame causes at ports of hosts, and the answers that devices make up.
    func send(_ frame: [UInt8], at path: PortPath) -> (exits: [Exit], answers: [[UInt8]]) {
        guard fabric.topology.ports[path]?.host == "h1", let port = fabric.port(path) else { return ([], []) }
        var simulator = Simulator(fabric: fabric, state: EmptyFlowState())
        frame.withUnsafeBytes { bytes in
            var layout = PacketLayout()
            let key = FlowKey(parsing: bytes.bytes, layout: &layout)
            simulator.simulate(
                SimulatedPacket(key: key, layout: layout, bytes: bytes.bytes, length: frame.count - 14), at: port)
        }
        let verdict = simulator.verdict
        var exits: [Exit] = []
        for output in verdict.outputs {
            guard case .local(let out) = output.destination else { continue }
            exits.append(Exit(port: fabric.path(out), frame: verdict.frame(frame, leavingAs: output.header)))
        }
        for copy in verdict.copies {
            guard case .port(.local(let out)) = copy.destination else { continue }
            exits.append(Exit(port: fabric.path(out), frame: verdict.frame(frame, leavingAs: copy.header)))
        }
        return (exits, verdict.packets.map(\.frame))
    }

    /// A query for an address, and a datagram for it to each of some MACs.
    static func frames(from mac: MACAddress, _ sources: [IPAddress], to address: IPAddress, at macs: [MACAddress])
        -> [[UInt8]]
    {
        guard let source = sources.first(where: { $0.family == address.family }) else { return [] }
        var frames = macs.map {
            Frame.udp(
                etherSource: mac, etherDestination: $0, source: source, destination: address, sourcePort: 68,
                destinationPort: 80, data: [1])
        }
        if let own = source.v4, let target = address.v4 {
            frames.append(
                Frame.arp(operation: 1, sender: (mac, own), target: (.zero, target), etherDestination: .broadcast))
        } else if let own = source.v6, let target = address.v6 {
            frames.append(Frame.neighborSolicitation(from: mac, source: own, target: target))
        }
        return frames
    }
}
