// SPDX-License-Identifier: Apache-2.0
import Datapath
import Fabric
import FlowState
import Gossip
import Simulation
import Topology
import Wire

/// A compiled topology with the datapath ports of its virtual ports. Packet threads share it and use it until they get the next one.
/// Immutable.
package final class Epoch: Sendable {
    /// A tunnel to a host.
    struct Tunnel: Sendable {
        var port: PortNumber
        var path: TunnelPath
        /// See ``TunnelPath/inFlows``.
        var inFlows: TunnelPath
        /// Hash of both addresses, by which flows are spread over the tunnels.
        var identity: UInt64
    }
    /// Origin of the packets that arrive on a datapath port.
    enum Ingress: Sendable {
        case exterior(PortIndex)
        case tunnel(TunnelZone.Carrier)
    }

    /// Direction of a machine's traffic: what it sends, or what it receives.
    package enum Direction: Int, Sendable, CaseIterable { case egress, ingress }

    let fabric: Fabric
    let tracking: TrackingScope
    /// See ``MTUTable/effective``.
    let egressMTUs: [Tag: EgressMTU]
    /// Meters of ports that are bound here, by direction.
    private let meters: [[PortIndex: MeterNumber]]
    /// Queues for traffic to other hosts, of ports here with a guaranteed rate.
    private let queues: [PortIndex: UInt16]
    private let mirrorMeters: [DevicePath: MeterNumber]
    /// Datapath ports that send mirrored packets to collectors outside.
    private let collectors: [Mirror.Target: PortNumber]
    /// Datapath port of each exterior port that is bound and present here.
    private let portNumbers: [PortIndex: PortNumber]
    private let ingresses: [UInt32: Ingress]
    private let tunnels: [HostIndex: [Tunnel]]
    private let avoided: AvoidedPaths
    let tunnelPorts: [PortNumber]
    private let bound: [PortPath: PortNumber]
    private let tunnelPortsByEnd: [TunnelEnd: PortNumber]
    /// Replicates to other hosts what packets teach; `nil` if there are none.
    let replication: FlowReplication?
    /// Aggregates sampled packets into flow records; `nil`: samples are ignored.
    let recorder: FlowRecorder?
    /// Receives notes about machines of this host.
    let machines: MachineNotes?
    /// Ports of other hosts that move here with their first frame.
    let awaited: [PortIndex]
    private let peers: [HostIndex: PeerID]
    private let peersByName: [String: PeerID]

    /// - Parameter previous: the epoch before. Its tables are reused if ports keep their indices and nothing else in them changed.
    package init(
        fabric: Fabric, bound: [PortPath: PortNumber], tunnelPorts: [TunnelEnd: PortNumber], avoided: AvoidedPaths,
        meters: [MeterUse: MeterNumber] = [:], queues: [PortPath: UInt16] = [:],
        collectors: [Mirror.Target: PortNumber] = [:],
        replication: FlowReplication? = nil, recorder: FlowRecorder? = nil, machines: MachineNotes? = nil,
        peers peersByName: [String: PeerID] = [:], tracking: TrackingScope = TrackingScope(),
        egressMTUs: [Tag: EgressMTU] = [:], after previous: Epoch? = nil
    ) {
        (self.tracking, self.egressMTUs) = (tracking, egressMTUs)
        self.fabric = fabric
        self.replication = replication
        self.recorder = recorder
        self.machines = machines
        let ports = fabric.topology.ports
        awaited = ports.moving.compactMap { ports[$0]?.next?.host == fabric.localHost ? fabric.port($0) : nil }
        self.peersByName = peersByName
        self.bound = bound
        self.avoided = avoided
        tunnelPortsByEnd = tunnelPorts
        // The kernel has one port for each encapsulation, which all tunnel ends share.
        self.tunnelPorts = Set(tunnelPorts.values).sorted()
        var byDirection = [[PortIndex: MeterNumber]](repeating: [:], count: Direction.allCases.count)
        var byMirror: [DevicePath: MeterNumber] = [:]
        for (use, number) in meters {
            switch use {
            case .port(let path, let direction):
                if let index = fabric.port(path) { byDirection[direction.rawValue][index] = number }
            case .mirror(let path): byMirror[path] = number
            }
        }
        mirrorMeters = byMirror
        var byPort: [PortIndex: UInt16] = [:]
        for (path, queue) in queues { if let index = fabric.port(path) { byPort[index] = queue } }
        self.queues = byPort
        self.collectors = collectors
        self.meters = byDirection
        // Hosts and zones are the same within a lineage.
        if let previous, previous.fabric.lineage == fabric.lineage, previous.bound == bound,
            previous.tunnelPortsByEnd == tunnelPorts, previous.peersByName == peersByName
        {
            portNumbers = previous.portNumbers
            ingresses = previous.ingresses
            tunnels = previous.tunnels
            peers = previous.peers
            return
        }
        var portNumbers: [PortIndex: PortNumber] = [:]
        var ingresses: [UInt32: Ingress] = [:]
        for (path, number) in bound {
            guard let index = fabric.port(path) else { continue }
            portNumbers[index] = number
            ingresses[number.value] = .exterior(index)
        }
        for (end, number) in tunnelPorts { ingresses[number.value] = .tunnel(end.encapsulation) }
        var tunnels: [HostIndex: [Tunnel]] = [:]
        for host in fabric.reachableHosts {
            for tunnel in fabric.topology.tunnels(from: fabric.localHost, to: fabric.name(host)) {
                let end = TunnelEnd(encapsulation: tunnel.zone.carrier, local: tunnel.local)
                guard let port = tunnelPorts[end] else { continue }
                let identity = mix(tunnel.local.high ^ tunnel.local.low, tunnel.remote.high ^ tunnel.remote.low)
                let path = TunnelPath(end: end, remote: tunnel.remote)
                tunnels[host, default: []].append(
                    Tunnel(port: port, path: path, inFlows: path.inFlows, identity: identity))
            }
        }
        self.portNumbers = portNumbers
        self.ingresses = ingresses
        self.tunnels = tunnels
        var peers: [HostIndex: PeerID] = [:]
        for host in fabric.reachableHosts {
            if let peer = peersByName[fabric.name(host)] { peers[host] = peer }
        }
        self.peers = peers
    }

    /// The port of a packet's tunnel key, if that port is bound but not here: to another host, or to an interface that isn't open yet. A
    /// port that moved to another host a moment ago still counts as here.
    func absentPort(of key: FlowKey) -> PortIndex? {
        let id = UInt32(truncatingIfNeeded: key.tunnelID)
        // A port's own key may look like the mark of a returned request, if an old format assigned it.
        guard case .tunnel? = ingress(key.inPort),
            !TunnelKeys.isReturned(id) || fabric.port(ofKey: id & ~TunnelKeys.sentOn) != nil,
            let port = fabric.boundPort(ofKey: id & ~TunnelKeys.sentOn), number(of: port) == nil
        else { return nil }
        return port
    }
    func meter(of port: PortIndex, _ direction: Direction) -> MeterNumber? {
        let list = meters[direction.rawValue]
        return list.isEmpty ? nil : list[port]
    }
    func queue(of port: PortIndex) -> UInt16? { queues.isEmpty ? nil : queues[port] }
    func meter(of mirror: DevicePath) -> MeterNumber? { mirrorMeters[mirror] }
    func collector(_ target: Mirror.Target) -> PortNumber? { collectors[target] }
    func number(of port: PortIndex) -> PortNumber? { portNumbers[port] }
    func ingress(_ number: UInt32) -> Ingress? { ingresses[number] }
    /// Picks a working tunnel to a host by hashing ingress port and tunnel key. Every flow matches these two anyway, so balancing needs no
    /// extra flows.
    func tunnel(to host: HostIndex, key: UInt32, from ingress: UInt32) -> Tunnel? {
        guard let candidates = tunnels[host] else { return nil }
        if candidates.count == 1 { return candidates[0] }
        var best: (tunnel: Tunnel, rank: UInt64)?
        for tunnel in candidates where !avoided.contains(tunnel.path) {
            let rank = mix(tunnel.identity, UInt64(key) << 32 | UInt64(ingress) ^ 0x3c6e_f372_fe94_f82b)
            if rank >= best?.rank ?? 0 { best = (tunnel, rank) }
        }
        return best?.tunnel ?? candidates.first
    }
    func hasOtherPorts(than other: Epoch) -> Bool { bound != other.bound || tracking.zones != other.tracking.zones }
    var hasPeers: Bool { !peersByName.isEmpty }
    func peer(of host: HostIndex) -> PeerID? { peers[host] }
}
