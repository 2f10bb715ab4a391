// SPDX-License-Identifier: Apache-2.0
import Agent
import Datapath
import Fabric
import FlowState
import FlowTables
import Simulation
import TestSupport
import Topology
import Wire

/// The hosts of a scene, which share their flow state.
struct FrameSearch {
    private(set) var judge: FrameJudge
    private(set) var delivered = 0
    private let state = TableState()
    private var hosts: [String: TestHost] = [:]
    private var tracking: [String: (scope: TrackingScope, table: UserspaceTracker)] = [:]
    /// The packets of each pair of addresses. A fault may come from the state that an earlier packet left.
    private var history: [Set<IPAddress>: [(sender: String, recipe: FrameRecipe)]] = [:]

    enum FrontendKind: CaseIterable {
        case routerVIP, object, publishedObject, publishedPool, publishedWorkload, container
    }

    /// An address and port of a frontend. Hosts have their own entry addresses, but anybody may try them.
    private struct Target {
        var kind: FrontendKind
        var tenant: String
        var address: IPAddress
        var ipProtocol: UInt8
        var port: UInt16
    }

    private var targets: [Target] = []
    /// The kinds of frontend whose server's reply has reached a client.
    private(set) var served: Set<FrontendKind> = []
    /// Where the last packet has arrived.
    private var received: [(station: FrameScene.Station, got: LinuxReceiver.Reading)] = []

    /// A frame that left by a port.
    private struct Arrival {
        var port: String
        var frame: [UInt8]
        var isCopy: Bool
    }

    /// - Parameter isTracked: whether the hosts have connection tables in their datapaths.
    init(_ scene: FrameScene, isTracked: Bool) throws {
        judge = FrameJudge(scene)
        var topology = try draw(scene.text)
        for (number, station) in zip(UInt16(6000)..., scene.stations) where station.isContainer {
            guard let path = PortPath(station.path) else { continue }
            topology.ports[path]?.published = [PublishedPort(.udp, ports: PortRange(number, number), target: 4000)]
        }
        topology = topology.withClusterKeys
        // Clusters assign no well-known entry ports.
        for path in topology.vips.published.keys { topology.vips[path]?.entryPort += 8192 }
        for name in scene.hosts.keys.sorted() {
            let own = topology.withOutside(on: name).withEntryAddresses(on: name) { _ in [] }
            hosts[name] = TestHost(topology: own, state: state, host: name)
            addTargets(in: own)
        }
        for (name, host) in hosts where isTracked {
            let scope = TrackingPlan(host.fabric, bound: host.fabric.topology.ports.keys).scope
            tracking[name] = (scope, UserspaceTracker(seed: 1))
        }
        for router in topology.routers.keys {
            for address in scene.translated + Transit.families.map(Transit.router) {
                state.lease(router.description, address, [32, 33, 34, 35])
            }
        }
    }

    private mutating func addTargets(in topology: Topology) {
        for router in topology.routers.values.sorted(by: { $0.path < $1.path }) {
            func add(_ kind: FrontendKind, _ addresses: [IPAddress?], _ frontend: Frontend, port: UInt16? = nil) {
                targets += addresses.compactMap(\.self).map {
                    Target(
                        kind: kind, tenant: router.path.tenant, address: $0, ipProtocol: frontend.ipProtocol,
                        port: port ?? frontend.ports[0].last)
                }
            }
            for frontend in router.vipFrontends { add(.routerVIP, [frontend.address], frontend) }
            for frontend in router.translation.published {
                let kind: FrontendKind =
                    frontend.isOfContainer ? .container : frontend.pool == nil ? .publishedWorkload : .publishedPool
                add(kind, frontend.entries, frontend)
            }
            for vip in topology.vips.of(router.path) {
                add(.object, vip.addresses, vip.frontends[0])
                add(.publishedObject, router.translation.vipEntries, vip.frontends[0], port: vip.entryPort)
            }
        }
    }

    /// Sends a request to a frontend, and then its reply, from the server and from another station. Returns what is wrong.
    mutating func tryFrontend(_ random: inout SeededRandom) -> String? {
        let scene = judge.scene
        let senders = scene.stations.filter { $0.group != "shut" }
        guard let target = targets.randomElement(using: &random), let stranger = senders.randomElement(using: &random)
        else { return "the scene has no frontend" }
        let likely = senders.filter { $0.tenant == target.tenant && ($0.isHost || !Transit.isEntry(target.address)) }
        let client = (likely + [stranger]).randomElement(using: &random) ?? stranger
        let request = FrameRecipe(
            from: client, to: target.address, target.ipProtocol, port: target.port, scene, &random)
        if let fault = sharedFlowFault(request.frames, client) ?? send(request, from: client) { return fault }
        for (server, got) in received {
            for sender in [stranger, server].shuffled(using: &random) where sender.group != "shut" {
                guard let reply = request.reply(to: got, by: sender) else { continue }
                if let fault = sharedFlowFault(reply.frames, sender) ?? send(reply, from: sender) { return fault }
                if received.contains(where: { $0.station.path == client.path && $0.got.source == target.address }),
                    got.destination != target.address
                {
                    served.insert(target.kind)
                }
            }
        }
        return nil
    }

    var entries: Int { tracking.values.reduce(0) { $0 + $1.table.occupancy.count } }

    /// Sends a packet and a variation of it. Returns what is wrong.
    mutating func tryPair(_ random: inout SeededRandom) -> String? {
        let scene = judge.scene
        guard let sender = scene.stations.filter({ $0.group != "shut" }).randomElement(using: &random) else {
            return "the scene has no sender"
        }
        let first = FrameRecipe(from: sender, scene, &random)
        let second = first.varied(from: sender, scene, &random)
        let frames = first.frames + second.frames
        if let fault = sharedFlowFault(frames, sender) { return "\(fault)\n\(first)\n\(second)" }
        return send(first, from: sender) ?? send(second, from: sender)
    }

    /// Lets the neighbors of a closed machine play both ends of one connection with it. Returns what is wrong.
    mutating func tryConversation(_ random: inout SeededRandom) -> String? {
        let scene = judge.scene
        guard let closed = scene.stations.filter({ $0.group == "shut" }).randomElement(using: &random) else {
            return nil
        }
        let neighbors = scene.stations.filter { $0.network == closed.network && $0.group != "shut" }
        guard let client = neighbors.randomElement(using: &random) else { return nil }
        let first = FrameRecipe(from: client, to: closed, scene, &random)
        for _ in 0..<8 {
            let sender = Bool.random(using: &random) ? client : neighbors.randomElement(using: &random) ?? client
            if let fault = send(first.continued(by: sender, scene, &random), from: sender) { return fault }
        }
        return nil
    }

    private mutating func send(_ recipe: FrameRecipe, from sender: FrameScene.Station) -> String? {
        guard let host = hosts[sender.host] else { return "\(sender.path) has no host" }
        let pair: Set = [recipe.source, recipe.destination]
        history[pair, default: []].append((sender.path, recipe))
        guard let fault = send(recipe.frames, sender, host) else { return nil }
        return ([fault] + history[pair, default: []].map { "\($0.sender): \($0.recipe)" }).joined(separator: "\n")
    }

    /// Datapaths apply the first frame's flow to all frames that match it, so these must have the same verdict.
    private func sharedFlowFault(_ frames: [[UInt8]], _ sender: FrameScene.Station) -> String? {
        guard let host = hosts[sender.host] else { return "\(sender.path) has no host" }
        var keys = frames.map { (frame: $0, key: parse($0)) }
        for (frame, key) in keys {
            // Also after a lookup that found nothing, or a server's entry.
            let first = simulate(frame, host) { $0.simulate($1, at: host.port(sender.path)) }
            guard case .lookUp(let pass)? = first.tracking?.atSender else { continue }
            for match in [nil, TrackingMatch(TrackingLabel(isClient: false, peer: 0), isReply: true)] {
                var key = key
                (key.recirculationID, key.trackingMatch) = (pass.id, match)
                keys.append((frame, key))
            }
        }
        let verdicts = keys.map {
            simulate($0.frame, host, after: $0.key) { $0.simulate($1, at: host.port(sender.path)) }
        }
        for (one, verdict) in zip(keys.map(\.key), verdicts) where verdict.isCacheable && !verdict.beginsConnection {
            var mask = verdict.mask
            mask.include(.hasVLAN)
            for (other, own) in zip(keys.map(\.key), verdicts) where mask.apply(other) == mask.apply(one) {
                if differsOnlyInTracking(own, from: verdict) { continue }
                if own.outputs.map(\.destination) == verdict.outputs.map(\.destination),
                    own.tracking?.atSender == verdict.tracking?.atSender
                {
                    continue
                }
                return "flows: one of \(sender.path) holds frames with different verdicts: \(mask.describe(one))"
                    + [verdict, own].map {
                        "\n\($0.outputs), \($0.drop as Any), \($0.tracking as Any), \($0.connections)"
                    }.joined()
            }
        }
        return nil
    }

    /// A busy port's flow also tracks connections that use another port's address, for which a bridge adds no state. Conntrack
    /// zones are per port, so the address's owner stays protected: the tracking simulation checks that with packets.
    private func differsOnlyInTracking(_ own: Verdict, from shared: Verdict) -> Bool {
        guard shared.tracking?.role == .opening, own.tracking == nil,
            own.connections.count(where: \.isNew) < own.connectionTags.count, own.outputs.count == 1
        else { return false }
        var destination = own.outputs[0].destination
        if case .remote(let host, let key) = destination {
            destination = .remote(host, key: key | TunnelKeys.Tracked.request.rawValue)
        }
        return shared.outputs.map(\.destination) == [destination]
    }

    private mutating func send(_ frames: [[UInt8]], _ sender: FrameScene.Station, _ host: TestHost) -> String? {
        received = []
        var wire = LinuxReceiver()
        var receivers: [String: LinuxReceiver] = [:]
        for frame in frames {
            let sent = wire.read(frame)
            judge.note(sent, by: sender)
            for arrival in carry(frame, host, depth: 0, { $0.simulate($1, at: host.port(sender.path)) }) {
                guard let receiver = judge.scene.stations.first(where: { $0.path == arrival.port }) else {
                    return "reach: \(arrival.port) is no station"
                }
                if arrival.isCopy { delivered += 1 }
                let got = receivers["\(arrival.port) \(arrival.isCopy)", default: LinuxReceiver()].read(arrival.frame)
                if let fault = judge.fault(got, at: receiver, sent, by: sender, isCopy: arrival.isCopy) {
                    return "\(fault), from \(sender.path) to \(receiver.path)"
                }
                judge.note(got, at: receiver, from: sender)
                if arrival.isCopy { received.append((receiver, got)) }
            }
        }
        return nil
    }

    private typealias Entry = (inout Simulator, borrowing SimulatedPacket) -> Void

    /// - Parameter lookup: a key with the result of a lookup.
    private func simulate(_ frame: [UInt8], _ host: TestHost, after lookup: FlowKey? = nil, _ enter: Entry) -> Verdict {
        var simulator = Simulator(
            fabric: host.fabric, state: state, scope: tracking[host.fabric.localHost]?.scope ?? TrackingScope())
        // Busy ports get the widest flows.
        simulator.isSenderBusy = true
        frame.withUnsafeBytes { bytes in
            var layout = PacketLayout()
            var key = FlowKey(parsing: bytes.bytes, layout: &layout)
            if let lookup, lookup.trackingPass != nil {
                (key.recirculationID, key.trackingMatch) = (lookup.recirculationID, lookup.trackingMatch)
            }
            enter(
                &simulator, SimulatedPacket(key: key, layout: layout, bytes: bytes.bytes, length: layout.networkLength))
        }
        return simulator.verdict
    }

    /// Runs a step in a host's table. Returns the arrivals if it is a lookup, after which the frame is simulated again.
    private func track(_ step: TrackingStep?, _ frame: [UInt8], _ host: TestHost, depth: Int, _ enter: Entry)
        -> [Arrival]?
    {
        var (frame, layout) = (frame, PacketLayout())
        var key = frame.withUnsafeBytes { FlowKey(parsing: $0.bytes, layout: &layout) }
        guard let step, let tuple = tracking[host.fabric.localHost]?.table.apply(step, to: &key, now: 1),
            case .lookUp = step
        else { return nil }
        if tuple != key.tuple {
            frame.withUnsafeMutableBytes { FrameRewriter($0, layout: layout, partialChecksum: false).setTuple(tuple) }
        }
        return carry(frame, host, depth: depth, after: key, enter)
    }

    /// Follows a frame through tunnels to its ports, and the frames that devices make because of it.
    private func carry(_ frame: [UInt8], _ host: TestHost, depth: Int, after lookup: FlowKey? = nil, _ enter: Entry)
        -> [Arrival]
    {
        var verdict = simulate(frame, host, after: lookup, enter)
        var made = verdict.packets
        if let query = verdict.wait {
            // Every neighbor answers, from a MAC that the bridge doesn't know.
            state.set(.at(MACAddress(bits: 0x0e77)), query.address, port: host.fabric.tag(query.port))
            verdict = simulate(frame, host, after: lookup, enter)
            made += verdict.packets
        }
        for learned in verdict.learned { state.learn(learned) }
        var arrivals = track(verdict.tracking?.atSender, frame, host, depth: depth, enter) ?? []
        for output in verdict.outputs {
            let leaving = verdict.frame(frame, leavingAs: output.header)
            switch output.destination {
            case .local(let port):
                arrivals +=
                    track(verdict.tracking?.atReceiver, leaving, host, depth: depth, enter) ?? [
                        Arrival(port: host.fabric.path(port).description, frame: leaving, isCopy: depth == 0)
                    ]
            case .remote(let other, let key):
                guard let next = hosts[host.fabric.name(other)] else { continue }
                arrivals += carry(leaving, next, depth: depth) { $0.simulateArrival($1, key: key) }
            }
        }
        for packet in made where depth < 3 {
            arrivals += carry(packet.frame, host, depth: depth + 1) {
                $0.simulateGenerated(
                    $1, leaving: packet.port, isRouted: packet.isRouted, answers: packet.answers,
                    isFromBridge: packet.isFromBridge)
            }
        }
        return arrivals
    }
}
