// SPDX-License-Identifier: Apache-2.0
import FlowTables
import Linux
import Synchronization
import Topology
import Wire

/// Key of a route that an uplink's daemon learned. The value has no gateways once the route is withdrawn.
package struct RouteKey: LearnedKey {
    package var prefix: Prefix
    package var port: Tag

    /// A destination reached through an uplink.
    package init(_ prefix: Prefix, port: Tag) {
        self.prefix = prefix
        self.port = port
    }

    static var kind: RowKind { .route }
    static var limits: LearnedLimits { (StateLimits.routes, StateLimits.routesPerUplink) }
    static var decidesFlows: Bool { false }
    /// Withdrawn routes are kept a quarter longer, so that no host can bring a withdrawn route back.
    static func lifetime(_ value: UplinkRoute) -> UInt64 {
        value.gateways.isEmpty ? StateLimits.routeLifetimeNanoseconds / 4 * 5 : StateLimits.routeLifetimeNanoseconds
    }
    var digestKey: UInt64 { tag.bits }
    var family: AddressFamily { prefix.family }
    /// No flow depends on this tag: changes reach routing tables through ``RouteNews``.
    var tag: Tag {
        Tag(bits: mix(port.bits ^ prefix.address.high, prefix.address.low ^ UInt64(prefix.length) << 56 | 0x407e))
    }
    func port(_ value: UplinkRoute) -> Tag { port }
    static func digest(_ value: UplinkRoute) -> UInt64 {
        value.gateways.reduce(mix(UInt64(value.metric), UInt64(value.gateways.count) | 1 << 63)) {
            mix($0 ^ $1.high, $1.low | 1 << 63)
        }
    }
    func write(_ value: UplinkRoute, into out: inout ByteWriter) {
        out.number(UInt8(prefix.length))
        out.words(prefix.address)
        out.number(port.bits)
        out.number(value.metric)
        out.number(UInt8(value.gateways.count))
        for gateway in value.gateways {
            out.number(RowForm.head(Self.kind, gateway.family))
            out.words(gateway)
        }
    }
    init(reading reader: inout ByteReader, _ form: UInt8) throws(MalformedBytes) {
        let family = RowForm.family(form)
        let length = Int(try reader.number(UInt8.self))
        let address = try reader.words(family)
        guard length <= family.width, address.masked(length) == address else {
            throw MalformedBytes("a route with an invalid prefix")
        }
        prefix = Prefix(address, length: length)
        port = try reader.tag()
    }
    func value(reading reader: inout ByteReader) throws(MalformedBytes) -> UplinkRoute {
        let metric: UInt32 = try reader.number()
        let count: UInt8 = try reader.number()
        guard Int(count) <= UplinkRoute.mostGateways else { throw MalformedBytes("a route with \(count) next hops") }
        var gateways: [IPAddress] = []
        for _ in 0..<count {
            let form: UInt8 = try reader.number()
            gateways.append(try reader.words(RowForm.family(form)))
        }
        return UplinkRoute(gateways: gateways, metric: metric)
    }
}

/// Keys of routes that changed since the last ``take()``.
final class RouteNews: Sendable {
    private let keys = Mutex<Set<RouteKey>>([])
    private let tell = Hook<@Sendable () -> Void>()

    func add(_ key: RouteKey) {
        let isFirst = keys.withLock { keys in
            defer { keys.insert(key) }
            return keys.isEmpty
        }
        if isFirst { tell.closure?() }
    }

    func take() -> Set<RouteKey> {
        keys.withLock { keys in
            defer { keys = [] }
            return keys
        }
    }

    func set(_ tell: (@Sendable () -> Void)?) { self.tell.set(tell) }
}

extension StateTable {
    /// Records a route that the daemon of an uplink on this host learned or withdrew.
    package func learn(_ key: RouteKey, _ route: UplinkRoute, now: UInt64, newEntries: inout NewLogEntries)
        -> LearnOutcome
    {
        routes.learn(key, route, now: now, &newEntries)
    }

    /// The route of a key; `nil` if it never existed or has expired.
    package func route(_ key: RouteKey) -> UplinkRoute? { routes[key] }

    /// All routes, including withdrawn ones.
    package var allRoutes: [(key: RouteKey, route: UplinkRoute)] {
        var list: [(key: RouteKey, route: UplinkRoute)] = []
        routes.forEach { key, route, _ in list.append((key, route)) }
        return list
    }

    /// Returns the routes that changed since the last call.
    package func takeRouteNews() -> Set<RouteKey> { routeNews.take() }

    /// Puts back keys that could not be processed: the next call returns them again.
    package func retakeRouteNews(_ keys: Set<RouteKey>) { for key in keys { routeNews.add(key) } }

    /// Sets the function that is called when there are changes to take. It must be quick, because it runs with locks held.
    package func onRouteNews(_ tell: (@Sendable () -> Void)?) { routeNews.set(tell) }
}
