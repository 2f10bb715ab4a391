// SPDX-License-Identifier: Apache-2.0
import Agent
import Answers
import Datapath
import Endpoints
import Fabric
import Simulation
import TLS
import Topology
import Wire

/// Traces a described packet through the same simulation that forwards packets. Nothing is sent.
struct Tracer {
    let agent: Agent
    let node: any ReportSource
    /// Whether to look for the installed flow, which holds up the packet threads.
    let findsFlow: Bool

    func trace(port portText: String, packet packetText: String) throws(APIError) -> TraceAnswer {
        let topology = agent.topology
        if portText == Self.outside {
            if let answer = traceExit(packetText) { return answer }
            return try traceInbound(packetText)
        }
        guard let path = PortPath(portText), let port = topology.ports[path] else {
            throw .unanswerable("\(portText): no such port; selvage topology lists them")
        }
        guard case .exterior(let host, _) = port.attachment else {
            throw .unanswerable(
                """
                \(path): a trace must start at a workload's port; this one is \
                \(port.attachment == .none ? "not attached" : "inside the network")
                """
            )
        }
        guard host == agent.host else {
            throw .unanswerable("\(path): is on host \(host); run the trace on that host")
        }
        if packetText.hasPrefix("frame ") {
            guard let frame = Tracer.bytes(packetText.dropFirst("frame ".count)) else {
                throw .unanswerable(
                    "\(path): not a frame: write \(Tracer.lengths.lowerBound) to \(Tracer.lengths.upperBound) bytes in hexadecimal"
                )
            }
            return try trace(frame, path, topology)
        }
        let description: PacketDescription
        do {
            description = try PacketDescription(parsing: packetText)
        } catch {
            throw .unanswerable(error.description)
        }
        let client = Self.sampleClient(description.destination.family)
        if port.kind == .router, let source = description.source ?? client {
            // The port's MAC and addresses are the router's, and the sender is somebody beyond it.
            let frame = description.frame(
                etherSource: description.etherSource ?? Self.strangerMAC(at: port),
                etherDestination: description.etherDestination ?? port.mac, source: source)
            return try trace(frame, path, topology)
        }
        guard let source = description.source ?? sourceAddress(of: port, for: description.destination) else {
            throw .unanswerable(
                "\(path): the port has no address of the destination's family; add \"from ADDRESS\" to the packet")
        }
        let frame = description.frame(
            etherSource: description.etherSource ?? port.mac,
            etherDestination: description.etherDestination
                ?? nextHopMAC(of: port, for: description.destination, topology),
            source: source)
        return try trace(frame, path, topology)
    }

    /// The port that stands for a host's own addresses.
    static let outside = "outside"

    /// An address that is reserved for documentation (RFC 5737, RFC 3849).
    private static func sampleClient(_ family: AddressFamily) -> IPAddress? {
        IPAddress(family == .ipv4 ? "198.51.100.200" : "2001:db8:ffff::200")
    }

    /// Traces a packet from another computer to an address of this host.
    private func traceInbound(_ text: String) throws(APIError) -> TraceAnswer {
        var description: PacketDescription
        do { description = try PacketDescription(parsing: text) } catch { throw .unanswerable(error.description) }
        let (topology, source) = (
            agent.topology,
            description.source ?? Self.sampleClient(description.destination.family) ?? description.destination
        )
        var layout = PacketLayout()
        let request = description.frame(etherSource: Transit.hostMAC, etherDestination: Transit.mac, source: source)
            .withUnsafeBytes { FlowKey(parsing: $0.bytes, layout: &layout) }.tuple
        switch node.followInbound(request) {
        case .otherAddress: throw .unanswerable("\(request.destination) isn't an address of \(agent.host)")
        case .closed(let reason):
            return TraceAnswer(
                host: agent.host, revision: topology.revision, steps: [TraceStep("host", agent.host, reason)],
                verdict: TraceVerdict.dropped(reason: reason, notifiesSender: false).description, match: [],
                flow: "none", egress: [], detours: [])
        case .published(let interface, let sent, let step):
            guard let path = topology.ports.bound(to: agent.host)[interface]?.first, let port = topology.ports[path]
            else {
                throw .unanswerable("\(interface) isn't bound yet; try again")
            }
            (description.destination, description.destinationPort, description.source) = (
                sent.destination, sent.destinationPort, sent.source
            )
            let frame = description.frame(
                etherSource: path.isOutside ? Transit.hostMAC : port.mac,
                etherDestination: path.isOutside ? port.mac : nextHopMAC(of: port, for: sent.destination, topology),
                source: sent.source)
            var answer = try trace(frame, path, topology)
            answer.steps.insert(TraceStep("host", "\(path)", step), at: 0)
            // The entry address and port are this host's own.
            if path.isOutside, answer.denial?.connection != nil { answer.denial?.connection = .init(request, at: path) }
            return answer
        }
    }

    private func trace(_ frame: [UInt8], _ path: PortPath, _ topology: Topology) throws(APIError) -> TraceAnswer {
        guard let verdict = agent.trace(frame, at: path) else {
            throw .unanswerable("\(path): not in this host's current topology")
        }
        return answer(verdict, frame, path, topology)
    }

    /// Accepted lengths of frames, bytes.
    private static let lengths = 14...9216

    /// Bytes in hexadecimal, with or without spaces or colons.
    private static func bytes(_ text: some StringProtocol) -> [UInt8]? {
        let digits = text.filter { $0 != " " && $0 != ":" }.compactMap(\.hexDigitValue)
        guard digits.count == text.count(where: { $0 != " " && $0 != ":" }), digits.count % 2 == 0,
            lengths.contains(digits.count / 2)
        else { return nil }
        return stride(from: 0, to: digits.count, by: 2).map { UInt8(digits[$0] << 4 | digits[$0 + 1]) }
    }

    private func sourceAddress(of port: Port, for destination: IPAddress) -> IPAddress? {
        let own = agent.addresses(of: port).filter { $0.family == destination.family }
        return port.addresses.first { $0.network.contains(destination) }?.address ?? own.first
    }

    /// The MAC that the machine would send to: its neighbor's, or its gateway's.
    private func nextHopMAC(of port: Port, for destination: IPAddress, _ topology: Topology) -> MACAddress {
        let segment = topology.ports(of: port.path.device)
        func owner(_ address: IPAddress) -> MACAddress? {
            for candidate in segment {
                if case .peer(let other) = candidate.attachment, let far = topology.ports[other],
                    far.kind == .router,
                    far.addresses.contains(where: { $0.address == address })
                        || far.addresses.contains(where: { $0.network.contains(address) })
                            && topology.routers[far.path.device]?.translation.answered.contains(address) == true
                {
                    return far.mac
                }
                if agent.addresses(of: candidate).contains(address) { return candidate.mac }
            }
            return nil
        }
        // Broadcast and multicast addresses have MACs of their own.
        if let group = destination.v4 {
            let isBroadcast =
                group.bits == .max
                || port.addresses.contains { own in
                    guard let network = own.network.address.v4, own.network.length < 31 else { return false }
                    return group.bits == network.bits | UInt32.max >> UInt32(own.network.length)
                }
            if isBroadcast { return .broadcast }
            if destination.isMulticast { return .multicast(for: group) }
        }
        if let group = destination.v6, destination.isMulticast { return .multicast(for: group) }
        if let direct = owner(destination) { return direct }
        for candidate in segment {
            if case .peer(let other) = candidate.attachment, let far = topology.ports[other], far.kind == .router,
                far.addresses.contains(where: { $0.address.family == destination.family })
            {
                let isOnLink = far.addresses.contains { $0.network.contains(destination) }
                if !isOnLink { return far.mac }
            }
        }
        return Self.strangerMAC(at: port)
    }

    private static func strangerMAC(at port: Port) -> MACAddress {
        Port.derivedMAC(for: PortPath(device: port.path.device, name: "unknown"))
    }

    private func answer(_ verdict: Verdict, _ frame: [UInt8], _ path: PortPath, _ topology: Topology) -> TraceAnswer {
        var layout = PacketLayout()
        let key = frame.withUnsafeBytes { FlowKey(parsing: $0.bytes, layout: &layout) }
        let exit = hostExit(verdict, frame)
        let isLocalExit = exit?.port.outsideHost == agent.host
        let followed = exit.flatMap { isLocalExit ? followOutside($0.frame, from: $0.port.device) : nil }
        let (onHost, onward) = (followed?.step, followed?.onward)
        let outcome: TraceVerdict
        if let onHost, onHost.isDropped {
            outcome = .dropped(reason: onHost.text, notifiesSender: false)
        } else if !verdict.outputs.isEmpty {
            outcome = .forwarded(copies: verdict.outputs.count)
        } else if let wait = verdict.wait {
            outcome = .awaitingNeighbor(address: wait.address.description)
        } else if let drop = verdict.drop, drop != .consumed {
            outcome = .dropped(reason: drop.rawValue, notifiesSender: !verdict.packets.isEmpty)
        } else {
            outcome = verdict.packets.isEmpty && verdict.bridgeSegment == nil ? .consumed : .answered
        }
        let installed = (findsFlow ? agent.flows() : []).first { $0.ingress == path.description && matches($0, key) }
        let flow: String
        if let installed {
            flow =
                "installed \(seconds(installed.ageNanoseconds)) ago, \(installed.statistics.packets) packets, "
                + "\(installed.statistics.bytes) bytes" + difference(installed, verdict)
        } else if !findsFlow {
            flow = "not shown"
        } else {
            flow =
                verdict.isCacheable
                ? "none yet: the first such packet installs it" : "none: each such packet causes an upcall"
        }
        var steps = agent.spoofedSources()[path].map { [TraceStep("source", path.description, $0)] } ?? []
        steps += verdict.trace.map { line in
            var step = TraceStep(line.stage, line.object, line.text)
            step.rule = line.rule
            step.server = line.server
            step.serverPort = line.serverPort
            return step
        }
        if let onHost { steps.append(TraceStep("host", agent.host, onHost.text)) }
        var answer = TraceAnswer(
            host: agent.host, revision: topology.revision,
            steps: steps, verdict: outcome.description,
            match: verdict.mask.describe(key).map { [$0.field, $0.value] }, flow: flow,
            egress: egress(verdict), detours: detours(verdict, frame),
            denial: TraceDenial(verdict, of: key.tuple, at: path, in: topology))
        answer.onward = onward
        if let exit, !isLocalExit, let host = exit.port.outsideHost {
            answer.exit = .init(host: host, packet: "leaving \(exit.port.device) \(hexadecimal(exit.frame))")
        }
        return answer
    }

    /// The packet as a router sends it to a host's own network, if that is this host or one of the router's exits.
    private func hostExit(_ verdict: Verdict, _ frame: [UInt8]) -> (port: PortPath, frame: [UInt8])? {
        let names = Set(verdict.trace.filter { $0.stage == "out" }.map(\.object))
        let ports = agent.topology.outsideRouters.flatMap { router in
            ([agent.host] + router.hostExits.map(\.host)).map { PortPath(outsideOf: router.path, on: $0) }
        }
        guard let port = ports.first(where: { names.contains("\($0)") }), let output = verdict.outputs.last else {
            return nil
        }
        return (port, verdict.frame(frame, leavingAs: output.header))
    }

    /// This host's part in a trace that began on another. `nil` unless the text is from a ``TraceAnswer/exit``.
    private func traceExit(_ text: String) -> TraceAnswer? {
        let words = text.split(separator: " ", maxSplits: 2)
        guard words.count == 3, words[0] == "leaving", let router = DevicePath(String(words[1])),
            let frame = Tracer.bytes(words[2])
        else { return nil }
        let (step, onward) = followOutside(frame, from: router)
        let verdict: TraceVerdict =
            step.isDropped ? .dropped(reason: step.text, notifiesSender: false) : .forwarded(copies: 1)
        var answer = TraceAnswer(
            host: agent.host, revision: agent.topology.revision, steps: [TraceStep("host", agent.host, step.text)],
            verdict: verdict.description, match: [], flow: "none", egress: [agent.host], detours: [])
        answer.onward = onward
        return answer
    }

    private func followOutside(_ frame: [UInt8], from router: DevicePath) -> (step: OutboundStep, onward: String?) {
        var layout = PacketLayout()
        let key = frame.withUnsafeBytes { FlowKey(parsing: $0.bytes, layout: &layout) }
        let step = node.followOutside(key, from: router)
        guard let source = step.source, [IPProtocol.tcp, IPProtocol.udp].contains(key.ipProtocol)
        else { return (step, nil) }
        let address = source.family == .ipv4 ? "\(key.ipDestination)" : "[\(key.ipDestination)]"
        return (step, "\(IPProtocol.name(of: key.ipProtocol)) to \(address):\(key.destinationPort) from \(source)")
    }

    /// Packets that come back from services. The API has the hosts of these ports continue the trace.
    private func detours(_ verdict: Verdict, _ frame: [UInt8]) -> [TraceDetour] {
        verdict.detours.map { detour in
            TraceDetour(
                port: detour.back.description, frame: hexadecimal(verdict.frame(frame, leavingAs: detour.header)))
        }
    }

    /// Describes how an installed flow differs from the trace; empty if it doesn't.
    private func difference(_ flow: FlowReport, _ verdict: Verdict) -> String {
        let drops = flow.actions.isEmpty
        if drops, !verdict.outputs.isEmpty {
            return "; IT DROPS THEM" + (flow.drop.map { ": \($0.rawValue)" } ?? "")
        }
        if !drops, verdict.outputs.isEmpty, verdict.drop != .consumed { return "; IT FORWARDS THEM" }
        return agent.isStale(flow) ? "; IT DOES SOMETHING ELSE: see selvage flows" : ""
    }

    private func matches(_ flow: FlowReport, _ key: FlowKey) -> Bool {
        // A lookup is only the first of two flows.
        if case .track(.lookUp)? = flow.actions.first { return false }
        for word in 7..<FlowKey.wordCount
        where (key.words[word] ^ flow.key.words[word]) & flow.mask.bits.words[word] != 0 {
            return false
        }
        return true
    }

    private func egress(_ verdict: Verdict) -> [String] {
        let names = agent.fabric.hostNames
        return verdict.outputs.map { output in
            switch output.destination {
            case .local: agent.host
            case .remote(let host, _): names.dropFirst(Int(host.value)).first ?? "a removed host"
            }
        }
    }

    private func seconds(_ nanoseconds: UInt64) -> String { "\(nanoseconds / 1_000_000_000) s" }
}
