// SPDX-License-Identifier: Apache-2.0
import HashTreeCollections
import Topology
import Wire

/// A compiled VIP object.
package struct VIPRecord: Sendable {
    package var path: DevicePath
    package var port: UInt16
    package var pool: Int32
    package var externalPool: Int32
    package var clients: [Prefix]
    /// The hosts that may announce it. Empty: all; `nil`: none.
    package var hosts: Set<String>?
}

/// The endpoints of one router's VIP objects.
struct RouterVIPs: Sendable {
    /// A published VIP also has its entry port at the unspecified address.
    var frontends = EndpointIndex.empty
    var servers = EndpointIndex.empty
}

/// All VIP objects. An update reads only the VIPs that changed, and those of changed pools.
package struct VIPTables: Sendable {
    package private(set) var records = PagedArray<VIPRecord>()
    private(set) var ofRouter: [DevicePath: RouterVIPs] = [:]
    private var indexOfPath = TreeDictionary<DevicePath, Int32>()
    private var free: [Int32] = []

    /// Returns the routers whose endpoints may have changed.
    mutating func update(
        _ changed: Set<DevicePath>, from old: Topology, to new: Topology, poolIndex: (DevicePath) -> Int32
    ) -> Set<DevicePath> {
        var toggled: [DevicePath: (frontends: Set<EndpointRecord>, servers: Set<EndpointRecord>)] = [:]
        func toggle(_ vip: VIP, _ index: Int32, in topology: Topology) {
            toggled[vip.routerPath, default: ([], [])].frontends.formSymmetricDifference(vip.endpoints(index))
            toggled[vip.routerPath, default: ([], [])].servers.formSymmetricDifference(vip.servers(index, in: topology))
        }
        for path in changed.sorted() {
            if let vip = old.vips[path], let index = indexOfPath[path] { toggle(vip, index, in: old) }
            guard let vip = new.vips[path] else {
                if let index = indexOfPath.removeValue(forKey: path) { free.append(index) }
                continue
            }
            let record = VIPRecord(
                path: path, port: vip.port, pool: poolIndex(vip.poolPath),
                externalPool: poolIndex(vip.externalPoolPath), clients: vip.clients,
                hosts: vip.isPublished && vip.isAnnounced ? vip.hosts : nil)
            let index = indexOfPath[path] ?? free.popLast() ?? Int32(records.count)
            if Int(index) == records.count { records.append(record) } else { records[Int(index)] = record }
            indexOfPath[path] = index
            toggle(vip, index, in: new)
        }
        for (router, changes) in toggled {
            let before = ofRouter[router] ?? RouterVIPs()
            let after = RouterVIPs(
                frontends: before.frontends.toggling(changes.frontends),
                servers: before.servers.toggling(changes.servers))
            ofRouter[router] = after.frontends.view.isEmpty ? nil : after
        }
        return Set(toggled.keys)
    }
}

extension VIP {
    fileprivate func endpoints(_ index: Int32 = -1) -> Set<EndpointRecord> {
        let own = addresses.filter { !$0.isUnspecified }.map { ($0, port) }
        let entries = isPublished ? addresses.map { (Prefix.all($0.family).address, entryPort) } : []
        return Set(
            (own + entries).map { EndpointRecord(address: $0, ipProtocol: transport.number, port: $1, vip: index) })
    }

    fileprivate func servers(_ index: Int32 = -1, in topology: Topology) -> Set<EndpointRecord> {
        Set(
            poolPaths.flatMap { topology.pools[$0]?.members ?? [] }.map {
                EndpointRecord(address: $0.address, ipProtocol: transport.number, port: $0.port ?? port, vip: index)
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

    /// The VIP object at a request's destination.
    package func vip(of request: ConnectionTuple, _ view: UnsafePointer<TranslationView>) -> VIPRecord? {
        view.pointee.vips.find(request.destination, request.destinationPort, request.ipProtocol).vip.map {
            tables.policy.vips.records[Int($0)]
        }
    }

    /// Whether a host has sent a request to an announced VIP's own address.
    package func isExternal(_ request: ConnectionTuple, at port: PortIndex) -> Bool {
        ports[Int(port.value)].isOutside && translation(at: port).flatMap { vip(of: request, $0) }?.hosts != nil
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
                for record in before == after ? servers : servers.union(vip.endpoints()) {
                    if record.address.isUnspecified {
                        tags.insert(.entryPort(record.port, router: router))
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
