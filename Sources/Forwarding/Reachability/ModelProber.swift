// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Simulation
import Topology
import Wire

/// The first packet of a connection.
struct FirstPacket {
    var source: IPAddress
    var destination: IPAddress
    var service: Int
    var sourcePort = FirstPacket.usualPort

    static let usualPort: UInt16 = 40_000

    var tuple: ConnectionTuple {
        let (ipProtocol, port) = Service.parts(of: service)
        let isPingByIPv6 = service == Service.ping && source.family == .ipv6
        return ConnectionTuple(
            source: source, destination: destination, sourcePort: port == nil ? 0 : sourcePort,
            destinationPort: port ?? 0,
            ipProtocol: isPingByIPv6 ? IPProtocol.icmpv6 : ipProtocol)
    }
}

/// The results of a probe, with every choice of gateway, route and pool member.
struct ProbeResult {
    struct Arrival {
        var at: TerminalID
        /// Whether it arrived for an address of the machine itself.
        var isDeclared: Bool
        var rules: [RuleReference]
        /// The model that the references belong to.
        var prober: ModelProber
        /// The first VIP object on its way.
        var vip: DevicePath?
        var placement: Placement?
        /// The request as the server gets it; `nil` at a router.
        var request: ConnectionTuple?
    }
    struct PortList: Hashable {
        var rules: Tag
        var isOfAnswer: Bool
    }

    struct Stop {
        var reason: DropReason?
        var port: PortIndex?
        var rule: RuleReference?
        var isOfAnswer: Bool
        var denial: Denial?
    }

    /// Only those whose answer returned.
    var arrivals: [Arrival] = []
    var stop: Stop?
    /// Only in a replay: the stops by a rule, one for each choice.
    var denied: [Stop] = []
    /// The number of services from the probe's on that fare alike.
    var span: Int
    /// Source ports that may fare differently, by the rules that name them. Merging them for each probe would be quadratic.
    var sourcePorts: [PortList: [Int]] = [:]
    /// Whether routing ends every packet between the two addresses.
    var isHopeless = true
    /// Whether it met a rule with `sender: same-host` that may match.
    var readsHost = false
    /// Whether a VIP object chose the client itself.
    var hasLooped = false

    /// Ends the span where that of the same probe under other conditions ends.
    mutating func narrow(by other: ProbeResult) {
        span = min(span, other.span)
        sourcePorts.merge(other.sourcePorts) { $1 }
        isHopeless = isHopeless && other.isHopeless
        readsHost = readsHost || other.readsHost
    }
}

/// Sends probes and their answers through a model, by the code that forwards.
final class ModelProber {
    let fabric: Fabric
    private(set) var terminals: [PortIndex: Terminal] = [:]
    let distinctions: [Tag: Distinctions]
    /// The gaps that probes have met.
    var gaps: Set<Gap> = []
    /// Gaps that depend on where workloads run. Like moves, they leave expectations alone.
    var notes: Set<Gap> = []
    private let budget: Budget
    private let partition: Partition
    private var vips: [Tag: [VIPEndpoint: DevicePath]] = [:]
    private var reasons: [[RuleReference]: [RuleName]] = [:]
    private let state = ProbeState()
    private var simulator: Simulator

    /// Groups and their guards treat DHCP by rules of their own.
    private static let dhcpPorts: Set<UInt16> = [67, 68, 546, 547]

    init(_ region: Region, _ partition: Partition, budget: Budget, sharesHost: Bool = false) {
        let model = region.model(keeping: partition.kept, sharesHost: sharesHost)
        self.partition = partition
        self.budget = budget
        fabric = Fabric(model, localHost: Region.host)
        distinctions = Distinctions.all(in: model, of: region)
        simulator = Simulator(fabric: fabric, state: state)
        simulator.choices = state.choices
        addTerminals(region, partition)
        for vip in region.vips {
            let entries = vip.isPublished ? Transit.families.compactMap { entry(of: vip.path, $0) } : []
            for frontend in vip.endpoints + entries { vips[.router(vip.routerPath), default: [:]][frontend] = vip.path }
        }
    }

    /// Where the model's host sends the connections of a published VIP.
    func entry(of path: DevicePath, _ family: AddressFamily) -> VIPEndpoint? {
        guard let vip = fabric.topology.vips[path] else { return nil }
        let address = fabric.topology.routers[vip.routerPath]?.translation.vipEntries.first { $0.family == family }
        return address.map { VIPEndpoint(address: $0, service: vip.entryService) }
    }

    /// Built-in rules are the same in all security groups, so they explain nothing. Nor do the jumps that a program generated.
    func reasons(_ rules: [RuleReference]) -> [RuleName] {
        if let known = reasons[rules] { return known }
        let names = rules.compactMap { reference -> RuleName? in
            guard let name = fabric.name(of: reference), !name.isBuiltIn else { return nil }
            if let chain = fabric.topology.generatedChain(of: name),
                case .jump = chain.rules[Int(reference.rule)].action
            {
                return nil
            }
            return name
        }
        reasons[rules] = names
        return names
    }

    func terminal(at path: PortPath) -> Terminal? { fabric.port(path).flatMap { terminals[$0] } }

    private func addTerminals(_ region: Region, _ partition: Partition) {
        let model = fabric.topology
        let inside = Dictionary(grouping: model.ports.values, by: \.path.device.tenant).mapValues { ports in
            Addresses(
                networks: ports.flatMap { $0.addresses.map(\.network) }
                    + (ports.contains(where: \.path.isOutside) ? Transit.families.map(Transit.network) : []))
        }
        for port in model.ports.values where port.kind == .router && port.host != nil {
            guard let index = fabric.port(port.path) else { continue }
            terminals[index] = Terminal(
                edge: port, index, in: model, inside: inside[port.path.device.tenant] ?? Addresses())
            state.edges.insert(fabric.tag(index))
        }
        var seen: Set<DevicePath> = []
        for bridge in region.bridges where !seen.contains(bridge.path) {
            let domain = BroadcastDomain(around: bridge.path, in: model)
            seen.formUnion(domain.bridges)
            let own = domain.bridges.sorted().flatMap(model.ports(of:)).compactMap { modeled -> Terminal? in
                guard modeled.peer == nil, let port = region.whole.ports[modeled.path],
                    let index = fabric.port(port.path), let number = partition.kept[port.path]
                else { return nil }
                return Terminal(
                    machine: port, index, class: number, in: domain,
                    isLeased: region.whole.assumptions.hasOnlyLeases(port),
                    inside: inside[port.path.device.tenant] ?? Addresses())
            }
            for terminal in own {
                terminals[terminal.index] = terminal
                state.stations[terminal.port.mac] = (.bridge(terminal.port.path.device), fabric.tag(terminal.index))
            }
            let answerers = own.filter { !$0.spare.isEmpty }
            for port in own.map(\.port) + domain.gateways { state.answerers[.port(port.path)] = answerers }
        }
    }

    /// The MAC of the station that declares an address in a machine's network.
    func neighbor(_ address: IPAddress, of index: PortIndex) -> MACAddress? {
        let record = fabric.ports[Int(index.value)]
        return record.isRouter ? nil : fabric.neighbor(bridge: record.device, vlan: record.vlan, address: address)?.mac
    }

    func send(_ probe: FirstPacket, from client: Terminal) -> ProbeResult {
        var result = tryAllChoices(probe, from: client)
        // A sample's connection to itself says nothing about the rest of its class, so the second sample tries that server.
        guard result.hasLooped, let twin = partition.ports(of: client.id).dropFirst().first.flatMap(terminal) else {
            return result
        }
        var probe = probe
        probe.source = zip(client.declared, twin.declared).first { $0.0 == probe.source }?.1 ?? probe.source
        let other = tryAllChoices(probe, from: twin)
        result.narrow(by: other)
        result.arrivals += other.arrivals.filter { $0.at == .server(client.port.path) }
        result.stop = result.stop ?? other.stop
        return result
    }

    /// Sends the probe of one real client, which has resolved the destination for these names and no others.
    func replay(_ probe: FirstPacket, from client: Terminal, names: [String], findsDenials: Bool) -> ProbeResult {
        state.resolvedNames = names
        state.choices.knowsNames = true
        simulator.isTracing = findsDenials
        return tryAllChoices(probe, from: client)
    }

    private func tryAllChoices(_ probe: FirstPacket, from client: Terminal) -> ProbeResult {
        var result = ProbeResult(span: Service.endOfKind(probe.service) - probe.service)
        let tuple = probe.tuple
        if tuple.ipProtocol == IPProtocol.udp, Self.dhcpPorts.contains(tuple.destinationPort) { result.span = 1 }
        state.client = (client.port.path, probe.source)
        repeat {
            state.connections = []
            state.translations = []
            guard budget.take() else { break }
            if let mac = nextHop(to: probe.destination, from: client) {
                exchange(tuple, probe.service, client, mac, &result)
            }
        } while state.choices.advance()
        return result
    }

    private func nextHop(to address: IPAddress, from client: Terminal) -> MACAddress? {
        if client.port.kind == .router { return client.port.mac }
        if client.routed?.contains(address.number) == false { return nil }
        let declared = neighbor(address, of: client.index)
        if client.onLink.contains(address.number) {
            if let declared { return declared }
            if case .at(let mac) = state.neighbor(address, port: fabric.tag(client.index)) { return mac }
            return nil
        }
        let count = client.gateways.count
        let pick = state.choices.pick(among: count + (declared == nil ? 0 : 1))
        return pick < count ? client.gateways[pick].mac : declared
    }

    private func exchange(
        _ tuple: ConnectionTuple, _ service: Int, _ client: Terminal, _ mac: MACAddress, _ result: inout ProbeResult
    ) {
        let delivery = simulate(tuple, from: client, to: mac, answering: nil)
        narrow(&result, service, from: client, isAnswer: false)
        let ends: [DropReason?] = [
            .noRoute, .neighborUnreachable, .directedBroadcast, .blackhole, .rejected, .consumed,
        ]
        if !ends.contains(simulator.verdict.drop) { result.isHopeless = false }
        let rules = simulator.verdict.rules
        budget.take(rules.count / 8)
        state.connections = simulator.verdict.connections
        state.translations = simulator.verdict.translations
        let vip = usedVIP
        if vip != nil, state.translations.contains(where: { client.declared.contains($0.reply.source) }) {
            result.hasLooped = true
            // Every server would have a row for itself.
            guard partition.parties.contains(.port(client.port.path)) else { return }
        }
        var arrival: ProbeResult.Arrival
        if let (server, seen) = delivery {
            // Hosts pass on only what they can translate.
            if server.port.path.isOutside, !server.granted.contains(seen.ipSource.number), service != Service.ping,
                Service.parts(of: service).port == nil
            {
                return
            }
            arrival = .init(
                at: server.id, isDeclared: server.declared.contains(seen.ipDestination), rules: rules, prober: self,
                vip: vip, request: seen.tuple)
            if vip != nil, arrival.isDeclared, partition.ports(of: server.id).count > 1 {
                arrival.at = .server(server.port.path)
            }
            if server.routed?.contains(seen.ipSource.number) == false {
                result.stop = .init(reason: .noRoute, port: server.index, isOfAnswer: true)
                return
            }
            let back = server.onLink.contains(seen.ipSource.number) ? neighbor(seen.ipSource, of: server.index) : nil
            _ = simulate(
                seen.tuple.reversed, from: server, to: back ?? seen.etherSource,
                answering: state.translations.last?.reply.destinationPort ?? FirstPacket.usualPort)
        } else if service == Service.ping, simulator.verdict.drop == .consumed,
            let echo = simulator.verdict.packets.first
        {
            arrival = .init(at: .router(fabric.path(echo.port).device), isDeclared: false, rules: rules, prober: self)
            Self.parse(echo.frame) {
                simulator.simulateGenerated($0, leaving: echo.port, isRouted: echo.isRouted, answers: echo.answers)
            }
        } else {
            return noteStop(&result, isOfAnswer: false)
        }
        narrow(&result, service, from: delivery?.0, isAnswer: true)
        if isAnswered(tuple, client) { result.arrivals.append(arrival) } else { noteStop(&result, isOfAnswer: true) }
    }

    private var usedVIP: DevicePath? {
        for use in state.translations where !vips.isEmpty {
            let service = Service.number(use.original.ipProtocol, port: use.original.destinationPort)
            if let vip = vips[use.zone]?[VIPEndpoint(address: use.original.destination, service: service)] {
                return vip
            }
        }
        return nil
    }

    private func isAnswered(_ tuple: ConnectionTuple, _ client: Terminal) -> Bool {
        guard let (receiver, seen) = delivery,
            receiver.index == client.index || receiver.port.kind == .router && client.port.kind == .router
        else { return false }
        return tuple.sourcePort == 0 ? seen.tuple.pair == tuple.reversed.pair : seen.tuple == tuple.reversed
    }

    private func noteStop(_ result: inout ProbeResult, isOfAnswer: Bool) {
        let reason = simulator.verdict.drop
        let port = reason == nil || reason == .consumed ? nil : simulator.verdict.dropPort
        if let port, let gap = distinctions[fabric.tag(port)]?.gap { gaps.insert(gap) }
        let stop = ProbeResult.Stop(
            reason: reason, port: port,
            rule: reason == .filtered || reason == .filterRejected ? simulator.verdict.rules.last : nil,
            isOfAnswer: isOfAnswer, denial: simulator.verdict.trace.compactMap(\.denial).first)
        result.stop = stop
        if state.choices.knowsNames, stop.rule != nil { result.denied.append(stop) }
    }

    /// Ends the span at the next distinction of anything that the last simulation read.
    private func narrow(_ result: inout ProbeResult, _ service: Int, from sender: Terminal?, isAnswer: Bool) {
        let port = Service.parts(of: service).port
        let isNew = !isAnswer || simulator.verdict.missed.contains { if case .connection = $0 { true } else { false } }
        for tag in simulator.verdict.tags {
            guard let read = distinctions[tag] else { continue }
            if let gap = read.gap { gaps.insert(gap) }
            if let sender, read.readsHost(of: sender.port) { result.readsHost = true }
            guard let port else {
                result.span = min(result.span, read.protocols.distance(above: service))
                continue
            }
            let ofServer = isAnswer ? read.sourcePorts : read.destinationPorts
            result.span = min(result.span, ofServer.distance(above: Int(port)))
            for shifted in state.choices.shiftedPorts {
                result.span = min(result.span, ofServer.distance(above: Int(shifted)))
            }
            if isNew || read.readsAnswers {
                let ports = isAnswer ? read.destinationPorts : read.sourcePorts
                if !ports.isEmpty { result.sourcePorts[.init(rules: tag, isOfAnswer: isAnswer)] = ports }
            }
        }
    }

    /// The station that the last simulated packet was for, and the header that it got.
    private var delivery: (Terminal, FlowKey)? {
        for output in simulator.verdict.outputs {
            guard case .local(let index) = output.destination, let terminal = terminals[index] else { continue }
            let key = simulator.verdict.headers[Int(output.header)].key
            let isAddressed =
                key.etherDestination == terminal.port.mac
                || terminal.port.allowed.contains { $0.mac == key.etherDestination }
            if terminal.port.kind == .router || isAddressed && !key.hasVLAN { return (terminal, key) }
        }
        return nil
    }

    /// - Parameter answering: the identifier of the ping; `nil` for the first packet.
    private func simulate(_ tuple: ConnectionTuple, from sender: Terminal, to mac: MACAddress, answering: UInt16?) -> (
        Terminal, FlowKey
    )? {
        let allowed =
            sender.declared.contains(tuple.source)
            ? nil : sender.port.allowed.first { $0.prefix.contains(tuple.source) }?.mac
        let isPing = tuple.ipProtocol == IPProtocol.icmp || tuple.ipProtocol == IPProtocol.icmpv6
        let (request, reply) =
            tuple.family == .ipv4 ? (ICMP.echoRequest, ICMP.echoReply) : (ICMPv6.echoRequest, ICMPv6.echoReply)
        // One layout serves as the header of each protocol.
        var header = [UInt8](repeating: 0, count: 20)
        let words: [UInt16] =
            isPing
            ? [UInt16(answering == nil ? request : reply) << 8, 0, answering ?? FirstPacket.usualPort]
            : [tuple.sourcePort, tuple.destinationPort, 20]
        for (place, word) in words.enumerated() {
            header[2 * place] = UInt8(word >> 8)
            header[2 * place + 1] = UInt8(word & 0xff)
        }
        header[12] = 0x50
        header[13] = UInt8(answering == nil ? TCPFlags.syn : TCPFlags.syn | TCPFlags.ack)
        let frame = Frame.ip(
            etherSource: sender.port.kind == .router ? ProbeState.outsideMAC : allowed ?? sender.port.mac,
            etherDestination: mac,
            source: tuple.source, destination: tuple.destination, ipProtocol: tuple.ipProtocol, payload: header)
        Self.parse(frame) { simulator.simulate($0, at: sender.index) }
        return delivery
    }

    private static func parse(_ frame: [UInt8], _ body: (borrowing SimulatedPacket) -> Void) {
        frame.withUnsafeBytes { bytes in
            var layout = PacketLayout()
            let key = FlowKey(parsing: bytes.bytes, layout: &layout)
            body(SimulatedPacket(key: key, layout: layout, bytes: bytes.bytes, length: layout.networkLength))
        }
    }
}
