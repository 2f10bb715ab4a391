// SPDX-License-Identifier: Apache-2.0
import Fields
import HashTreeCollections
import Topology
import Wire

/// A compiled ``Frontend`` at one address.
package struct FrontendRecord: Sendable {
    package var target: TargetRecord
    /// The pool for clients that come in through a host.
    package var externalPool: Int32
    package var clients: [Prefix]
    /// The hosts that may announce it. Empty: all; `nil`: none.
    package var announcers: Set<String>?
    package var source: Frontend.Source
}

/// The endpoints of one router's frontends.
struct RouterFrontends: Sendable {
    /// A published VIP object also has its entry port at the unspecified address. See also ``FrontendTables/anyNodeAddress(_:)``.
    var frontends = EndpointIndex.empty
    /// Only those of VIP objects: see ``ServerTable`` for the others.
    var servers = EndpointIndex.empty
    var hasObjects = false
}

/// All frontends. An update reads only the VIP objects that changed, those of changed pools, and the lists of changed routers.
package struct FrontendTables: Sendable {
    package private(set) var records = PagedArray<FrontendRecord>()
    private(set) var ofRouter: [DevicePath: RouterFrontends] = [:]
    private var ofObject = TreeDictionary<DevicePath, [Int32]>()
    private var ofLists: [DevicePath: (indices: [Int32], endpoints: Set<EndpointRecord>)] = [:]
    private var free: [Int32] = []

    /// The address at which the index lists the VIP objects of all hosts' own addresses. No router forwards to it.
    package static func anyNodeAddress(_ family: AddressFamily) -> IPAddress {
        family == .ipv4 ? IPAddress(IPv4Address(bits: 0x7f00_0001)) : IPAddress(high: 0, low: 1, family: .ipv6)
    }

    /// Compiles changed VIP objects. Returns the routers whose endpoints may have changed.
    mutating func update(
        _ changed: Set<DevicePath>, from old: Topology, to new: Topology, poolIndex: (DevicePath) -> Int32
    ) -> Set<DevicePath> {
        var toggled: [DevicePath: (frontends: Set<EndpointRecord>, servers: Set<EndpointRecord>)] = [:]
        func toggle(_ vip: VIP, _ indices: [Int32], in topology: Topology) {
            toggled[vip.routerPath, default: ([], [])].frontends.formSymmetricDifference(
                zip(vip.servedFrontends, indices).flatMap { $0.endpoints($1) })
            toggled[vip.routerPath, default: ([], [])].servers.formSymmetricDifference(
                vip.servers(indices.first ?? -1, in: topology))
        }
        for path in changed.sorted() {
            if let vip = old.vips[path], let indices = ofObject.removeValue(forKey: path) {
                toggle(vip, indices, in: old)
                free += indices.reversed()
            }
            guard let vip = new.vips[path] else { continue }
            let indices = vip.servedFrontends.map { add(FrontendRecord($0, rule: -1, poolIndex)) }
            ofObject[path] = indices
            toggle(vip, indices, in: new)
        }
        for (router, changes) in toggled {
            change(router) {
                $0.frontends = $0.frontends.toggling(changes.frontends)
                $0.servers = $0.servers.toggling(changes.servers)
                $0.hasObjects = new.vips.count(of: router) > 0
            }
        }
        return Set(toggled.keys)
    }

    /// Compiles a router's `vips` and published ports, which count as rules after its NAT rules.
    ///
    /// - Parameter router: `nil` if it is gone.
    mutating func update(_ path: DevicePath, to router: Router?, poolIndex: (DevicePath) -> Int32) {
        let old = ofLists.removeValue(forKey: path)
        free += old?.indices.reversed() ?? []
        var (indices, endpoints): ([Int32], Set<EndpointRecord>) = ([], [])
        var taken: [ServerPorts.Service: RangeSet<Int>] = [:]
        let listed = router.map { $0.vipFrontends + $0.translation.published } ?? []
        for (rule, var frontend) in zip((router?.translation.rules.count ?? 0)..., listed) {
            for address in frontend.isInRouter ? [frontend.address ?? .blank] : frontend.entries {
                frontend.address = address
                let index = add(FrontendRecord(frontend, rule: Int32(rule), poolIndex))
                indices.append(index)
                let service = ServerPorts.Service(address: address, ipProtocol: frontend.ipProtocol)
                endpoints.formUnion(frontend.endpoints(index, except: taken[service] ?? RangeSet()))
                taken[service, default: RangeSet()].formUnion(frontend.portSet)
            }
        }
        if !indices.isEmpty { ofLists[path] = (indices, endpoints) }
        change(path) { $0.frontends = $0.frontends.toggling(endpoints.symmetricDifference(old?.endpoints ?? [])) }
    }

    private mutating func add(_ record: FrontendRecord) -> Int32 {
        guard let index = free.popLast() else {
            records.append(record)
            return Int32(records.count - 1)
        }
        records[Int(index)] = record
        return index
    }

    private mutating func change(_ router: DevicePath, _ body: (inout RouterFrontends) -> Void) {
        var frontends = ofRouter[router] ?? RouterFrontends()
        body(&frontends)
        ofRouter[router] = frontends.frontends.view.isEmpty ? nil : frontends
    }
}

extension FrontendRecord {
    fileprivate init(_ frontend: Frontend, rule: Int32, _ poolIndex: (DevicePath) -> Int32) {
        var target = TargetRecord(
            kind: .pool, hasPorts: true, rule: rule, first: frontend.address ?? .blank, count: 1,
            ports: frontend.targets[0], base: Int32(frontend.ports[0].first), pool: frontend.pool.map(poolIndex) ?? -1,
            portOffset: frontend.portOffset)
        if let server = frontend.servers.first(where: { $0.family == frontend.address?.family }) {
            (target.kind, target.first) = (.destination, server)
        }
        self.init(
            target: target, externalPool: frontend.externalPool.map(poolIndex) ?? target.pool,
            clients: frontend.clients, announcers: frontend.isAnnounced ? frontend.hosts : nil, source: frontend.source)
    }
}

extension Frontend {
    fileprivate func endpoints(_ index: Int32 = -1, except taken: RangeSet<Int> = RangeSet()) -> [EndpointRecord] {
        portSet.subtracting(taken).ranges.map {
            EndpointRecord(
                address: address ?? .blank, ipProtocol: ipProtocol, rank: vip == nil ? EndpointView.lastRank : 0,
                ports: PortRange(UInt16($0.lowerBound), UInt16($0.upperBound - 1)), frontend: index)
        }
    }
}

extension VIP {
    /// Its own addresses, its entry port in each family, and its port at a Node's addresses.
    fileprivate var servedFrontends: [Frontend] {
        let all = frontends
        let entries = (isPublished ? Transit.families : []).compactMap { family -> Frontend? in
            guard var entry = all.first(where: { $0.address?.family == family }) else { return nil }
            entry.address = Prefix.all(family).address
            entry.ports = [PortRange(entryPort, entryPort)]
            entry.portOffset = port &- entryPort
            entry.isAnnounced = false
            return entry
        }
        let nodePorts = all.filter {
            $0.isAtAllAddresses && ($0.hosts == [] || ownership.owner == KubernetesCluster.owner)
        }.map { published in
            var frontend = published
            frontend.address = published.address.map { FrontendTables.anyNodeAddress($0.family) }
            frontend.isAnnounced = false
            return frontend
        }
        return all.filter(\.isInRouter) + entries + nodePorts
    }

    fileprivate func servers(_ index: Int32 = -1, in topology: Topology) -> Set<EndpointRecord> {
        Set(
            poolPaths.flatMap { topology.pools[$0]?.members ?? [] }.map {
                EndpointRecord(
                    address: $0.address, ipProtocol: transport.number,
                    ports: PortRange($0.port ?? port, $0.port ?? port),
                    frontend: index)
            })
    }
}

extension Fabric {
    /// The NAT of a port's router.
    package func translation(at index: PortIndex) -> UnsafePointer<TranslationView>? {
        let port = ports[Int(index.value)]
        guard port.isRouter, case let router = routers[Int(port.device)], router.translation >= 0 else { return nil }
        return tables.policy.translations[Int(router.translation)]
    }

    /// The frontend at a request's destination.
    package func frontend(of request: ConnectionTuple, _ view: UnsafePointer<TranslationView>) -> FrontendRecord? {
        view.pointee.frontends.find(request.destination, request.destinationPort, request.ipProtocol).index.map {
            tables.policy.frontends.records[Int($0)]
        }
    }

    /// Whether a host has sent a request to an announced VIP's own address.
    package func isExternal(_ request: ConnectionTuple, at port: PortIndex) -> Bool {
        ports[Int(port.value)].isOutside
            && translation(at: port).flatMap { frontend(of: request, $0) }?.announcers != nil
    }

    /// Whether a host has sent a request to a published port or VIP. The server's entry then names that host.
    package func isPublished(_ request: ConnectionTuple, at port: PortIndex) -> Bool {
        ports[Int(port.value)].isOutside && (Transit.isEntry(request.destination) || isExternal(request, at: port))
    }
}

extension TopologyDifference {
    /// The VIP objects that changed, or whose pools did.
    func affectedVIPs(in new: Topology) -> Set<DevicePath> {
        new.vips.isEmpty ? vips : vips.union(pools.flatMap(new.vips.using).map(\.path))
    }

    func vipTags(from old: Topology, to new: Topology) -> Set<Tag> {
        var tags: Set<Tag> = []
        for path in affectedVIPs(in: new) {
            let (before, after) = (old.vips[path], new.vips[path])
            let (had, has) = (before?.servers(in: old) ?? [], after?.servers(in: new) ?? [])
            let servers = before?.router == after?.router ? had.symmetricDifference(has) : had.union(has)
            for case let vip? in before == after ? [after] : [before, after] {
                let router = Tag.router(vip.routerPath)
                for record in before == after ? servers : servers.union(vip.servedFrontends.flatMap { $0.endpoints() })
                {
                    if record.address.isUnspecified {
                        tags.insert(.entryPort(record.ports.first, router: router))
                        continue
                    }
                    for bits in stride(from: 0, through: record.address.family.width, by: 8) {
                        tags.insert(.endpoints(near: record.address, bits: bits, router: router))
                    }
                }
            }
        }
        return tags
    }
}

extension Tag {
    /// The frontends and servers of a router's VIP objects within a prefix. Whole addresses share 256 tags, as in
    /// ``member(_:of:)``, and so do the prefixes of each length, which is a multiple of 8.
    package static func endpoints(near address: IPAddress, bits: Int, router: Tag) -> Tag {
        let lastByte = bits == 0 ? 0 : UInt64(address.byte(at: bits - 8))
        return Tag(
            bits: mix(router.bits ^ lastByte ^ UInt64(bits + address.family.width * 2) << 8, 0x71b5_e700_9e37_79b9))
    }

    package static func entryPort(_ port: UInt16, router: Tag) -> Tag {
        Tag(bits: mix(router.bits ^ UInt64(port & 0xff), 0x71b5_e700_a0b4_28db))
    }
}
