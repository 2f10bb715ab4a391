// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Topology
import Wire

/// The client of a published port, as rules see it.
struct PublishedClient {
    /// Its real address. Rules match it even after the router has replaced it.
    var address: IPAddress
    /// Whether the router has to replace the address.
    var needsSourceNAT: Bool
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
            current.published = nil
            return entry
        }
        let asked = current.translating.isExternal ? view.pointee.vipEntry(asked.family) : asked
        guard Transit.isEntry(asked) else { return key.ipDestination }
        guard portRecords[Int(index)].isOutside, key.ipDestination != asked else {
            drop(.noTranslation, at: index)
            return nil
        }
        depend(onServer: key.ipDestination, view)
        let isListed =
            !hasPorts || key.ipFragment == FragmentKind.later
            || view.pointee.serverPorts.contains(key.ipDestination, key.destinationPort, key.ipProtocol)
        let needsSourceNAT =
            isSourceRoutedInside(root, routerRecords[Int(portRecords[Int(index)].device)].tag) || !isListed
        current.published = PublishedClient(address: key.ipSource, needsSourceNAT: needsSourceNAT)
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

    /// The source address that rules match.
    var sourceInRules: IPAddress {
        @inline(__always) mutating get { current.published?.address ?? key.ipSource }
    }
}
