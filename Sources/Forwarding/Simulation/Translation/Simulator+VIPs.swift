// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Topology
import Wire

/// VIP objects. Flows depend on the addresses that they looked up, not on the router, so a changed VIP or pool revalidates few.
extension Simulator {
    enum VIPMatch {
        case none
        case refused
        case pool(TargetRecord)
    }

    @inline(never)
    mutating func findVIP(_ view: UnsafePointer<TranslationView>, _ place: FilterContext) -> VIPMatch {
        guard hasPorts else { return .none }
        var address = key.ipDestination
        // A router with entry addresses has matched such a destination in full.
        let isEntry = Transit.isEntry(address) && Transit.number(of: address) == view.pointee.vipEntryNumber
        if isEntry {
            address = Prefix.all(address.family).address
            verdict.mask.include(.destinationPort)
            depend(on: .entryPort(key.destinationPort, router: place.device))
        } else if !readAddress(isSource: false, in: view.pointee.vips, of: place.device) {
            return .none
        }
        let (index, range) = view.pointee.vips.find(address, key.destinationPort, key.ipProtocol)
        guard readPort(key.destinationPort, isSource: false, in: range), let index else { return .none }
        let vip = fabric.tables.policy.vips.records[Int(index)]
        translating.isExternal = !isEntry && vip.hosts != nil && portRecords[Int(place.inPort)].isOutside
        let isPublished = isEntry || translating.isExternal
        if isTracing {
            noteDevice(
                "vip", vip.path,
                "\(IPProtocol.name(of: key.ipProtocol)) port \(vip.port)" + (isPublished ? ", published" : ""))
        }
        guard vip.clients.isEmpty || vip.clients.contains(where: { readSource(in: $0) }) else {
            if isTracing { noteDevice("vip", vip.path, "\(key.ipSource) isn't an allowed client") }
            drop(.clientNotAllowed, at: place.inPort)
            return .refused
        }
        let isExternal = isPublished && vip.externalPool != vip.pool && !readSource(in: Transit.network(address.family))
        let pool = isExternal ? vip.externalPool : vip.pool
        if let tag = fabric.tables.policy.pool(pool, address.family)?.tag { depend(on: tag) }
        return .pool(TargetRecord(pool: pool, at: key.ipDestination, portOffset: vip.port &- key.destinationPort))
    }

    /// Whether the router redirects connections to the packet's source or destination. The flow matches the bits that decide it.
    @inline(__always)
    mutating func readServer(isSource: Bool, _ view: UnsafePointer<TranslationView>) -> Bool {
        let address = isSource ? key.ipSource : key.ipDestination
        let (isMember, bits) = view.pointee.redirected.holds(address)
        includeAddress(isSource: isSource, prefix: isMember ? 128 : rounded(bits, address.family.width))
        return !view.pointee.vips.isEmpty
            && readAddress(isSource: isSource, in: view.pointee.serverPorts.ofVIPs, of: view.pointee.router) || isMember
    }

    /// Call this before reading the ports of a server that ``readServer(isSource:_:)`` hasn't seen.
    mutating func depend(onServer address: IPAddress, _ view: UnsafePointer<TranslationView>) {
        if !view.pointee.vips.isEmpty {
            depend(on: .endpoints(near: address, bits: address.family.width, router: view.pointee.router))
        }
    }

    @inline(never)
    mutating func readAddress(isSource: Bool, in endpoints: EndpointView, of router: Tag) -> Bool {
        let address = isSource ? key.ipSource : key.ipDestination
        let found = endpoints.holds(address)
        let bits = rounded(found.bits, address.family.width)
        includeAddress(isSource: isSource, prefix: bits)
        depend(on: .endpoints(near: address, bits: bits, router: router))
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

    private mutating func readSource(in network: Prefix) -> Bool {
        let source = key.ipSource
        guard network.family == source.family else { return false }
        let common = source.commonPrefix(network.address)
        includeAddress(isSource: true, prefix: rounded(min(common + 1, network.length), source.family.width))
        return common >= network.length
    }
}
