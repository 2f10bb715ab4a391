// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import HashTreeCollections
import Topology
import Wire

/// Name service. Names of a tenant's ports are answered on the host where the machine is. Queries for other names go to the
/// configured resolvers.
extension Simulator {
    /// Maximum number of labels of a name below the domain. Names of ports may have dots.
    private static let deepest = 8
    /// Maximum number of a tenant's bridges to search for a name without a bridge, or for an address.
    private static let mostBridges = 256
    /// Maximum number of addresses in an answer.
    private static let addressesOfName = 16

    /// Answers a DNS query, ahead of all filters but the guard. Returns true if the frame ends here.
    mutating func answerName(
        _ program: NameProgram, _ index: Int32, _ port: InPlace<PortRecord>, _ packet: borrowing SimulatedPacket
    ) -> Bool {
        guard let server = askedServer(program, port.device), isForDNSPort else { return false }
        let client = BridgeClient(
            tenant: port.tenant, port: port.tag, mac: key.etherSource, serverMAC: server.mac, address: key.ipSource,
            serverAddress: server.address, sourcePort: key.sourcePort)
        takeQuery(of: client, resolvers: program.service.resolvers, at: index, packet)
        return true
    }

    /// Whether the packet is an unfragmented TCP segment or UDP datagram for port 53.
    var isForDNSPort: Bool {
        mutating get {
            verdict.mask.include(.ipProtocol)
            guard key.ipProtocol == IPProtocol.tcp || key.ipProtocol == IPProtocol.udp else { return false }
            verdict.mask.include(.ipFragment)
            guard key.ipFragment == FragmentKind.none else { return false }
            return readPort(key.destinationPort, isSource: false, in: PortRange(DNSQuery.port, DNSQuery.port))
        }
    }

    /// Ends the walk of a packet that ``isForDNSPort``: it is answered, forwarded, or passed to its TCP connection.
    mutating func takeQuery(
        of client: BridgeClient, resolvers: [IPAddress], at index: Int32, _ packet: borrowing SimulatedPacket
    ) {
        verdict.isCacheable = false
        let bytes = transportBytes(packet)
        guard !bytes.isEmpty, !key.etherSource.isGroup, key.sourcePort != DNSQuery.port else {
            return drop(.malformed, at: index)
        }
        if key.ipProtocol == IPProtocol.tcp {
            guard let segment = TCPSegment(bytes) else { return drop(.malformed, at: index) }
            if isTracing {
                let server = client.isRelayed ? "the DNS proxy" : "the bridge's name server"
                note("dns", Int(index), "a TCP segment for \(server)")
            }
            verdict.bridgeSegment = BridgeSegment(segment, client: client, resolvers: resolvers)
            if verdict.drop == nil { verdict.drop = .consumed }
            return
        }
        guard bytes.count <= 8 + SimulationLimits.nameQuestion, let query = DNSQuery(Array(bytes.dropFirst(8))) else {
            if isTracing { note("dns", Int(index), "not a DNS query") }
            return drop(.malformed, at: index)
        }
        let question = NameQuestion(query: query, resolvers: resolvers, client: client)
        if let answer = reply(to: question, at: index) {
            self.answer(question.frame(answer), from: index, isFromBridge: true)
        } else {
            verdict.question = question
            if verdict.drop == nil { verdict.drop = .consumed }
        }
    }

    /// Answers a query that came by TCP; `nil`: resolvers have to be asked. The verdict says whether rules have blocked it.
    package mutating func answer(to question: NameQuestion) -> [UInt8]? {
        verdict.reset()
        guard let index = fabric.port(question.client.port)?.value, !portRecords[Int(index)].isRouter else {
            return question.query.answer(code: .refused, isOwn: false)
        }
        return reply(to: question, at: index)
    }

    /// `nil` if resolvers have to be asked.
    private mutating func reply(to question: NameQuestion, at index: Int32) -> [UInt8]? {
        let query = question.query
        let (answer, words) = localReply(to: question, at: index)
        let isAllowed = answer != nil || mayResolve(query.name, at: index)
        if isTracing {
            let outcome = isAllowed ? words : "no such name, because no domains of the port's security groups match it"
            note("dns", Int(index), "\(DNSQuery.name(of: query.type)) \(query.name): \(outcome)")
            if answer == nil, isAllowed { noteRule(allowing: query.name, at: index) }
        }
        if isAllowed { return answer }
        block(query.name, at: index)
        // REFUSED would end the search list in musl and c-ares. Without an SOA record, clients don't cache this reply.
        return query.answer(code: .noName, isOwn: false)
    }

    /// The name server that a packet is for.
    private mutating func askedServer(_ program: NameProgram, _ device: Int32) -> NameProgram.Server? {
        verdict.mask.include(.etherDestination)
        let isV4 = key.etherType == EtherType.ipv4
        for server in program.servers where server.mac == key.etherDestination {
            guard (server.address.family == .ipv4) == isV4 else { continue }
            let width = isV4 ? 32 : 128
            let bits = min(width, key.ipDestination.commonPrefix(server.address) + 1)
            verdict.mask.includeDestination(prefix: rounded(bits, width))
            guard key.ipDestination == server.address else { continue }
            // A machine that has the address in the topology answers itself.
            return server.isOwn && declaredNeighbor(bridge: device, vlan: 0, address: server.address) != nil
                ? nil : server
        }
        return nil
    }

    /// Answer to a query, with a description for traces. The answer is `nil` if resolvers have to be asked.
    private mutating func localReply(to question: NameQuestion, at index: Int32) -> (answer: [UInt8]?, words: String) {
        typealias RecordType = DNSQuery.RecordType
        let (query, device) = (question.query, portRecords[Int(index)].device)
        guard query.operation == 0 else { return (query.answer(code: .notImplemented), "operation not supported") }
        if RecordType.transfers.contains(query.type) { return (query.answer(code: .refused), "zone transfer refused") }
        if question.client.isRelayed { return (nil, "relayed by the host to \(question.client.serverAddress)") }
        guard query.recordClass == 1 else { return (query.answer(code: .refused), "class not supported") }
        guard let program = fabric.tables.responders[device]?.names else {
            return (query.answer(code: .refused, isOwn: false), "the bridge has no DNS server")
        }
        let (name, domain) = (query.name, program.service.domain)
        let start = DNSQuery.Record(zone: domain, seconds: min(5, program.service.lifetime))
        let none = query.answer(authority: [start], code: .noName)
        if let address = query.reverseAddress {
            if let found = self.name(of: address, device) {
                let record = DNSQuery.Record(
                    RecordType.ptr, "\(found).\(domain)", seconds: program.service.lifetime)
                let isAsked = query.type == RecordType.ptr || query.type == RecordType.any
                return (query.answer(isAsked ? [record] : [], authority: isAsked ? [] : [start]), "\(found).\(domain)")
            }
            // Servers outside don't know the names of private addresses (RFC 6303).
            if address.isPrivate || program.service.resolvers.isEmpty { return (none, "no such name") }
        } else if name == domain || name.hasSuffix(".\(domain)") {
            if name == domain {
                let records: [DNSQuery.Record] =
                    switch query.type {
                    case RecordType.soa, RecordType.any: [start]
                    case RecordType.ns: [DNSQuery.Record(RecordType.ns, domain, seconds: program.service.lifetime)]
                    default: []
                    }
                return (query.answer(records, authority: records.isEmpty ? [start] : []), "the domain itself")
            }
            guard let all = addresses(of: String(name.dropLast(domain.utf8.count + 1)), askedAt: index) else {
                return (none, "no such name")
            }
            let wanted = all.filter { address in
                query.type == RecordType.any
                    || query.type == (address.family == .ipv4 ? RecordType.a : RecordType.aaaa)
            }
            let records = wanted.map { DNSQuery.Record($0, seconds: program.service.lifetime) }
            let words = wanted.map(\.description).joined(separator: ", ")
            return (
                query.answer(records, authority: records.isEmpty ? [start] : []),
                wanted.isEmpty ? "no record of that type" : words
            )
        }
        if program.service.resolvers.isEmpty || !query.wantsRecursion {
            return (query.answer(code: .refused, isOwn: false), "not in the tenant's domain, and not forwarded")
        }
        if program.service.resolvers == NameService.hostResolvers { return (nil, "forwarded to the host's servers") }
        return (nil, "forwarded to \(program.service.resolvers[0])")
    }

    // MARK: - Names of ports

    /// Addresses of a name below the domain; `nil`: the name doesn't exist.
    private mutating func addresses(of name: String, askedAt port: Int32) -> [IPAddress]? {
        let device = portRecords[Int(port)].device
        let labels = name.split(separator: ".", omittingEmptySubsequences: false)
        guard labels.count <= Self.deepest, !labels.contains("") else { return nil }
        let tenant = fabric.bridgePaths[Int(device)].tenant
        for count in 1..<max(1, labels.count) {
            let path = DevicePath(tenant: tenant, name: labels[count...].joined(separator: "."))
            guard let bridge = fabric.tables.indexOfBridge[path] ?? fabric.tables.names.bridge(path) else { continue }
            if let found = addresses(of: labels[..<count].joined(separator: "."), on: bridge) { return found }
        }
        // A name without a bridge is one of the client's bridges, or else of the only other bridge that has it.
        if let own = addresses(of: name, on: device) { return own }
        let near = fabric.tables.names.siblings(of: port).map { fabric.portPaths[Int($0)].device }
        for path in near.sorted() where path.tenant == tenant {
            if let found = fabric.tables.indexOfBridge[path].flatMap({ addresses(of: name, on: $0) }) { return found }
        }
        var found: [IPAddress]?
        for index in otherBridges(of: tenant, than: device) {
            guard let other = addresses(of: name, on: index) else { continue }
            if found != nil { return nil }
            found = other
        }
        return found
    }

    private mutating func otherBridges(of tenant: String, than device: Int32) -> some Sequence<Int32> {
        let all = fabric.tables.names.bridgesOfTenant[tenant] ?? []
        return all.lazy.prefix(Self.mostBridges).filter { $0 != device }
    }

    private mutating func addresses(of name: String, on bridge: Int32) -> [IPAddress]? {
        let path = PortPath(device: fabric.bridgePaths[Int(bridge)], name: name)
        let named = fabric.tables.responders[bridge]?.hosts[name] ?? []
        var ports = fabric.tables.names.aliases[path] ?? []
        if let index = fabric.tables.index(of: path) ?? fabric.tables.names.port(path) { ports.insert(index) }
        if ports.isEmpty { return named.isEmpty ? nil : named }
        let found = ports.sorted().prefix(Self.addressesOfName).flatMap { addresses(at: $0) }
        return Array((found + named.filter { !found.contains($0) }).prefix(Self.addressesOfName))
    }

    private mutating func addresses(at index: Int32) -> [IPAddress] {
        var port = portRecords[Int(index)]
        // The name of a link to a router stands for the router's address.
        if port.attachment == .peer, portRecords[Int(port.peer)].isRouter { port = portRecords[Int(port.peer)] }
        var found = fabric.addresses(of: port.record).map(\.address)
        for family in [AddressFamily.ipv4, .ipv6] where !found.contains(where: { $0.family == family }) {
            if let leased = state.leasedAddress(at: port.tag, family: family) { found.append(leased) }
        }
        return found
    }

    /// Name below the domain for an address.
    private mutating func name(of address: IPAddress, _ device: Int32) -> String? {
        func name(_ path: PortPath) -> String { "\(path.name).\(path.device.name)" }
        let tenant = fabric.bridgePaths[Int(device)].tenant
        func found(on bridge: Int32) -> String? {
            if let found = declaredNeighbor(bridge: bridge, vlan: 0, address: address) {
                let isRouter = portRecords[Int(found.owner)].isRouter
                let path = fabric.portPaths[Int(isRouter ? found.port : found.owner)]
                if path.device.tenant == tenant { return name(path) }
            }
            let tag = bridgeRecords[Int(bridge)].tag
            if let port = state.port(leasing: address, bridge: tag).flatMap({ fabric.port($0) }) {
                return name(fabric.path(port))
            }
            let host = fabric.tables.responders[bridge]?.nameOfHost[address]
            return host.map { "\($0).\(fabric.bridgePaths[Int(bridge)].name)" }
        }
        if let own = found(on: device) { return own }
        for other in otherBridges(of: tenant, than: device) {
            if let name = found(on: other) { return name }
        }
        return nil
    }
}

extension IPAddress {
    /// Whether the address is in a network that isn't routed on the Internet (RFC 1918, 4193, 3927, 4291, 6598).
    fileprivate var isPrivate: Bool {
        let networks: [(IPAddress, Int)] = [
            (IPAddress(IPv4Address(bits: 0x0a00_0000)), 8), (IPAddress(IPv4Address(bits: 0xac10_0000)), 12),
            (IPAddress(IPv4Address(bits: 0xc0a8_0000)), 16), (IPAddress(IPv4Address(bits: 0xa9fe_0000)), 16),
            (IPAddress(IPv4Address(bits: 0x6440_0000)), 10),
            (IPAddress(high: 0xfc00 << 48, low: 0, family: .ipv6), 7),
            (IPAddress(high: 0xfe80 << 48, low: 0, family: .ipv6), 10),
        ]
        return networks.contains { Prefix($0.0, length: $0.1).contains(self) }
    }
}
