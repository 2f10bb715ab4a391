// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Topology
import Wire

/// Frontends. Flows depend on the addresses that they looked up, so a changed VIP object or pool revalidates few.
extension Simulator {
    enum FrontendMatch {
        case none
        case refused
        case target(TargetRecord)
    }

    @inline(never)
    mutating func findFrontend(_ view: UnsafePointer<TranslationView>, _ place: FilterContext) -> FrontendMatch {
        guard hasPorts else { return .none }
        var address = key.ipDestination
        // A router with entry addresses has matched such a destination in full.
        let isEntry = Transit.isEntry(address) && Transit.number(of: address) == view.pointee.vipEntryNumber
        let isFromHost = portRecords[Int(place.inPort)].isOutside
        // An entry without NAT is from before the hosts were dedicated. The host still translates its connection.
        let hasPlainEntry = assumed?.role == .request && assumed?.target == 0
        let isToNode = !isFromHost && readNodeAddress(isSource: false, view)
        if isToNode, hasPlainEntry { return .none }
        current.translating.isToNode = isToNode
        if isEntry {
            address = Prefix.all(address.family).address
            verdict.mask.include(.destinationPort)
            depend(on: .entryPort(key.destinationPort, router: place.device))
        } else if !readAddress(isSource: false, in: view.pointee.frontends, view), !isToNode {
            return .none
        }
        var found = readFrontend(at: address, view)
        if found == nil, isToNode {
            let anyNode = FrontendTables.anyNodeAddress(address.family)
            depend(onServer: anyNode, view)
            found = readFrontend(at: anyNode, view)
        }
        guard let index = found else { return .none }
        let frontend = fabric.tables.policy.frontends.records[Int(index)]
        var target = frontend.target
        guard case .object(let path) = frontend.source else {
            let reference = RuleReference(chain: view.pointee.destinationChain, rule: target.rule)
            verdict.rules.append(reference)
            if isTracing { noteRule(reference) }
            return .target(target)
        }
        current.translating.isExternal = frontend.announcers != nil && isFromHost
        let isPublished = isEntry || current.translating.isExternal
        if isTracing {
            let service = "\(IPProtocol.name(of: key.ipProtocol)) port \(key.destinationPort &+ target.portOffset)"
            noteDevice("vip", path, service + (isPublished ? ", published" : ""))
        }
        guard frontend.clients.isEmpty || isClient(among: frontend.clients, isFromHost: isFromHost, view) else {
            if isTracing { noteDevice("vip", path, "\(key.ipSource) isn't an allowed client") }
            drop(.clientNotAllowed, at: place.inPort)
            return .refused
        }
        if isPublished, frontend.externalPool != target.pool, !readsSource(in: Transit.network(address.family)),
            !readNodeAddress(isSource: true, view)
        {
            target.pool = frontend.externalPool
        }
        if let tag = fabric.tables.policy.pool(target.pool, address.family)?.tag { depend(on: tag) }
        return .target(target)
    }

    private mutating func readFrontend(at address: IPAddress, _ view: UnsafePointer<TranslationView>) -> Int32? {
        let (index, range) = view.pointee.frontends.find(address, key.destinationPort, key.ipProtocol)
        return readPort(key.destinationPort, isSource: false, in: range) ? index : nil
    }

    /// A list that names the transit network also admits a dedicated host, although that keeps its own address.
    private mutating func isClient(among clients: [Prefix], isFromHost: Bool, _ view: UnsafePointer<TranslationView>)
        -> Bool
    {
        if clients.contains(where: { readsSource(in: $0) }) { return true }
        let transit = Transit.network(key.ipSource.family)
        return isFromHost && clients.contains(where: transit.overlaps) && readNodeAddress(isSource: true, view)
    }

    /// Whether the packet's source or destination is among ``Translation/nodeAddresses``.
    mutating func readNodeAddress(isSource: Bool, _ view: UnsafePointer<TranslationView>) -> Bool {
        guard let nodeAddresses = view.pointee.nodeAddresses else { return false }
        let address = isSource ? key.ipSource : key.ipDestination
        let (isMember, bits) = nodeAddresses.holds(address)
        includeAddress(isSource: isSource, prefix: isMember ? 128 : rounded(bits, address.family.width))
        return isMember
    }

    /// Whether the router redirects connections to the packet's source or destination. The flow matches the bits that decide it.
    @inline(__always)
    mutating func readServer(isSource: Bool, _ view: UnsafePointer<TranslationView>) -> Bool {
        let address = isSource ? key.ipSource : key.ipDestination
        let (isMember, bits) = view.pointee.redirected.holds(address)
        includeAddress(isSource: isSource, prefix: isMember ? 128 : rounded(bits, address.family.width))
        return view.pointee.hasVIPObjects && readAddress(isSource: isSource, in: view.pointee.serverPorts.ofVIPs, view)
            || isMember
    }

    /// Call this before reading the ports of a server that ``readServer(isSource:_:)`` hasn't seen.
    mutating func depend(onServer address: IPAddress, _ view: UnsafePointer<TranslationView>) {
        if view.pointee.hasVIPObjects {
            depend(on: .endpoints(near: address, bits: address.family.width, router: view.pointee.router))
        }
    }

    @inline(never)
    mutating func readAddress(isSource: Bool, in endpoints: EndpointView, _ view: UnsafePointer<TranslationView>)
        -> Bool
    {
        let address = isSource ? key.ipSource : key.ipDestination
        let found = endpoints.holds(address)
        let bits = rounded(found.bits, address.family.width)
        includeAddress(isSource: isSource, prefix: bits)
        if view.pointee.hasVIPObjects { depend(on: .endpoints(near: address, bits: bits, router: view.pointee.router)) }
        return found.isMember
    }

    @inline(__always)
    private mutating func includeAddress(isSource: Bool, prefix: Int) {
        if isSource {
            verdict.mask.includeSource(prefix: prefix)
        } else {
            verdict.mask.includeDestination(prefix: prefix)
        }
    }
}
