// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Topology
import Wire

/// The client of a published port, as rules see it.
struct PublishedClient {
    /// Its real address. Rules match it even after the router has replaced it.
    var address: IPAddress
    /// The address that version 0.4.0 gave it, if any. Only rules that name the transit network match it.
    var transit: IPAddress?
    var isReply: Bool
    /// Whether the router has to replace the address.
    var needsSourceNAT = false
    /// For the chain that is being evaluated.
    var hasUsedTransit = false
    var hasMatchedSource = false

    var dimension: Dimension { isReply ? .destination : .source }
}

/// Connections that hosts send to entry addresses: see ``Transit/entries(hosts:others:)``.
extension Simulator {
    /// Call this after DNAT in a router with entry addresses.
    ///
    /// - Returns: the address to route by; `nil` if the packet ends here.
    @inline(never)
    mutating func routePublished(asked: IPAddress, _ index: Int32, root: Int32, _ view: UnsafePointer<TranslationView>)
        -> IPAddress?
    {
        if let host = assumed?.entryHost, host != 0, hasLostEdge(host) {
            _ = obstruct(.lostEdge)
            return nil
        }
        if let entry = current.translating.externalReply.flatMap({ edge(of: $0, view) }) ?? entryOfReply {
            current.published = PublishedClient(address: key.ipDestination, transit: entry, isReply: true)
            return entry
        }
        let asked = current.translating.isExternal ? view.pointee.vipEntry(asked.family) : asked
        guard Transit.isEntry(asked) else { return key.ipDestination }
        guard portRecords[Int(index)].isOutside, key.ipDestination != asked else {
            drop(.noTranslation, at: index)
            return nil
        }
        var client = PublishedClient(address: key.ipSource, isReply: false)
        depend(onServer: key.ipDestination, view)
        let isListed =
            !hasPorts || key.ipFragment == FragmentKind.later
            || view.pointee.serverPorts.contains(key.ipDestination, key.destinationPort, key.ipProtocol)
        client.needsSourceNAT =
            isSourceRoutedInside(root, routerRecords[Int(portRecords[Int(index)].device)].tag) || !isListed
        if client.needsSourceNAT || !isLocalWorkload(view) {
            let routes = fabric.routing.indices(of: fabric.routing.lookup(asked, root: root))
            if let route = routes.first { client.transit = fabric.routing.routes[route].gateway }
        }
        current.published = client
        return key.ipDestination
    }

    private var entryOfReply: IPAddress? {
        mutating get {
            var source = current.translating.errorSource
            if let match = current.translating.match, match.side == .reply {
                source = match.original.destination
                if let host = assumed?.entryHost, host != 0 { source = Transit.address(Int(host), key.ipSource.family) }
            } else if current.translating.errorQuote?.destination != source {
                return nil
            }
            return source.flatMap { Transit.isEntry($0) ? $0 : nil }
        }
    }

    /// Whether the client's address also exists in the tenant's networks, where the server's replies would go instead.
    mutating func isSourceRoutedInside(_ root: Int32, _ router: Tag) -> Bool {
        let source = key.ipSource
        let match = fabric.routing.lookup(source, root: root)
        let bits = rounded(match.bits, source.family.width)
        verdict.mask.includeSource(prefix: bits)
        depend(
            on: bits < Tag.routeBits(source.family)
                ? .wideRoutes(router: router) : .routes(router: router, near: source))
        return match.length > 0 && !Transit.network(source.family).contains(source)
    }

    /// Whether the request is for a single workload on this host. Only then did version 0.4.0 keep the client's address.
    private mutating func isLocalWorkload(_ view: UnsafePointer<TranslationView>) -> Bool {
        guard let frontend = current.translating.tuple.flatMap({ fabric.frontend(of: $0, view) }),
            case .publication = frontend.source
        else { return true }
        guard let server = frontend.workload.flatMap(fabric.port) else { return false }
        if let choices { return choices.pick(among: 2) == 0 }
        depend(on: fabric.tag(server))
        return portRecords[Int(server.value)].attachment == .local
    }

    // MARK: - Rules

    /// Evaluates a chain. If a rule for the transit network accepts the packet, a rule that drops the real address still wins.
    @inline(never)
    mutating func runForPublished(_ chain: Int32, _ place: FilterContext) -> FilterDecision {
        guard let client = current.published else { return .end }
        defer { current.published = client }
        let decision = run(chain, place, 0)
        guard current.published?.hasUsedTransit == true, !decision.refuses else { return decision }
        let counts = (rules: verdict.rules.count, logs: verdict.logs.count, trace: verdict.trace.count)
        current.published = PublishedClient(address: client.address, isReply: false)
        let byRealAddress = run(chain, place, 0)
        if byRealAddress.refuses, current.published?.hasMatchedSource == true { return byRealAddress }
        verdict.rules.removeSubrange(counts.rules...)
        verdict.logs.removeSubrange(counts.logs...)
        verdict.trace.removeSubrange(counts.trace...)
        return decision
    }

    /// Clears the bits of the entries that the client's address rules out.
    @inline(never)
    mutating func narrowByClient(_ chain: ChainView, _ bits: UnsafeMutablePointer<UInt64>) {
        guard let client = current.published else { return }
        let view = chain.dimensions[client.dimension.rawValue]
        let real = chain.rows + address(view, client.address, true, isSource: !client.isReply) * chain.words
        guard let transit = client.transit, chain.transitDimensions & client.dimension.bit != 0 else {
            for word in 0..<chain.words { bits[word] &= real[word] }
            return
        }
        current.published?.hasUsedTransit = true
        // The transit address isn't in the packet, so the flow needn't match it.
        let mask = verdict.mask
        let former = chain.rows + address(view, transit, true, isSource: true) * chain.words
        verdict.mask = mask
        for at in 0..<chain.count {
            let (word, bit) = (at / 64, UInt64(1) << UInt64(at % 64))
            var row = real[word]
            if chain.entries[at].transitDimensions & client.dimension.bit != 0 {
                row = chain.entries[at].namesSources ? row | former[word] : former[word]
            }
            bits[word] &= row | ~bit
        }
    }

    /// Recognizes a reply before it reaches the router, for a rule that names the transit network as destination.
    @inline(never)
    mutating func findPublishedReply(_ place: FilterContext) {
        guard current.published == nil, key.etherType == EtherType.ipv4 || key.etherType == EtherType.ipv6 else {
            return
        }
        verdict.mask.include(.ipProtocol)
        verdict.mask.include(.ipFragment)
        guard hasPorts, key.ipFragment != FragmentKind.later else { return }
        let saved = current.translating
        defer { current.translating = saved }
        let tenant = fabric.portPaths[Int(max(place.inPort, place.outPort))].device.tenant
        for path in fabric.topology.outsideRouters.map(\.path) where path.tenant == tenant {
            depend(on: .router(path))
            guard let port = fabric.port(PortPath(outsideOf: path, on: fabric.localHost)),
                case let router = routerRecords[Int(portRecords[Int(port.value)].device)], router.translation >= 0,
                let view = fabric.tables.policy.translations[Int(router.translation)], isRedirected(view)
            else { continue }
            current.translating = TranslationProgress(view: router.translation)
            _ = lookUp(FilterContext(inPort: port.value, outPort: -1, device: router.tag), SimulatedPacket(key))
            if let entry = entryOfReply {
                current.published = PublishedClient(address: key.ipDestination, transit: entry, isReply: true)
            }
        }
    }
}

extension FilterDecision {
    fileprivate var refuses: Bool {
        switch self {
        case .drop, .reject: true
        case .accept, .end, .translate: false
        }
    }
}
