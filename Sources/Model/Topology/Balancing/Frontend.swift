// SPDX-License-Identifier: Apache-2.0
import Fields
import Wire

/// An address with ports that lead to a pool or a workload. All settings that make one compile to this type.
package struct Frontend: Sendable, Hashable {
    /// The setting that it comes from.
    package enum Source: Sendable, Hashable {
        case routerVIP(id: String)
        case publication(number: Int)
        case container(PortPath)
        case object(DevicePath)
    }

    package var source: Source
    /// Its router. A container's frontend has its bridge, until it gets ``entries``.
    package var device: DevicePath
    /// `nil`: all addresses of its hosts. Unspecified: those in one family.
    package var address: IPAddress?
    package var ipProtocol: UInt8
    package var ports: [PortRange]
    /// Added to a client's port, with overflow, for a server without a port of its own.
    package var portOffset: UInt16 = 0
    package var pool: DevicePath?
    /// Replaces ``pool`` for clients that come in through a host.
    package var externalPool: DevicePath?
    package var workload: PortPath?
    /// The hosts that accept it from their networks. Empty: all; `nil`: none.
    package var hosts: Set<String>?
    /// Whether those hosts send its clients to the router untranslated, so that any of them can continue a connection.
    package var isAnnounced = false
    /// Empty: all.
    package var clients: [Prefix] = []
    /// The Kubernetes Service that it stands for.
    package var origin: String?

    /// The addresses in the router that one host sends the clients of a published port to.
    package var entries: [IPAddress] = []
    /// The addresses of ``workload`` on that host, one for each family.
    package var servers: [IPAddress] = []
    /// Whether all its connections get SNAT as well, so that other traffic of the workload needs no state.
    package var isMasqueraded = false

    package var vip: DevicePath? { if case .object(let path) = source { path } else { nil } }
    package var pools: [DevicePath] { [pool, externalPool == pool ? nil : externalPool].compactMap(\.self) }
    package var portSet: RangeSet<Int> { RangeSet(ports.map { Int($0.first)..<Int($0.last) + 1 }) }
    package var targets: [PortRange] { ports.map { PortRange($0.first &+ portOffset, $0.last &+ portOffset) } }
    package var isAtAllAddresses: Bool { address?.isUnspecified ?? true }

    package var isOfContainer: Bool { if case .container = source { true } else { false } }
    /// The container's port, or else the router.
    package var owner: String { if case .container(let port) = source { "\(port)" } else { "\(device)" } }

    package func isPublished(on host: String) -> Bool { hosts.map { $0.isEmpty || $0.contains(host) } ?? false }

    /// Names it among its router's rules. Entry addresses follow from it, so it must never change.
    package var id: String {
        switch source {
        case .routerVIP(let id): id
        case .publication(let number): "publish \(number)"
        case .container(let port): "\(port.name) \(IPProtocol.name(of: ipProtocol)) port \(ports[0])"
        case .object(let path): path.name
        }
    }

    package var name: String {
        switch source {
        case .routerVIP: "VIP \(address ?? .blank) of router \(device)"
        case .publication(let number): "published port \"publish \(number)\" of router \(device)"
        case .container(let port): "published port of \(port)"
        case .object(let path): origin ?? "VIP \(path)"
        }
    }

    /// Whether the router itself serves the address. Otherwise the address is a host's.
    package var isInRouter: Bool {
        switch source {
        case .routerVIP, .object: !isAtAllAddresses
        case .publication, .container: false
        }
    }

    /// Of two conflicting frontends, the lower one gets the connections.
    var precedence: Int {
        switch source {
        case .object: isAtAllAddresses ? 3 : 0
        case .routerVIP, .publication: 1
        case .container: 2
        }
    }

    /// Whether a connection could match both.
    ///
    /// - Parameter hostAddresses: tells whether a VIP's address is also a host's.
    package func conflicts(with other: Frontend, hostAddresses: Set<IPAddress> = []) -> Bool {
        guard ipProtocol == other.ipProtocol,
            ports.contains(where: { own in other.ports.contains { own.first <= $0.last && $0.first <= own.last } })
        else { return false }
        if isInRouter, other.isInRouter, device == other.device, address == other.address { return true }
        guard let hosts, let otherHosts = other.hosts,
            hosts.isEmpty || otherHosts.isEmpty || !hosts.isDisjoint(with: otherHosts)
        else { return false }
        return address == other.address || covers(other, hostAddresses) || other.covers(self, hostAddresses)
    }

    private func covers(_ other: Frontend, _ hostAddresses: Set<IPAddress>) -> Bool {
        guard isAtAllAddresses, let theirs = other.address, address?.family ?? theirs.family == theirs.family else {
            return false
        }
        return !other.isInRouter || hostAddresses.contains(theirs)
    }
}

extension Frontend {
    init(_ source: Source, _ device: DevicePath, _ published: PublishedPort, hosts: Set<String>) {
        self.init(
            source: source, device: device, address: published.address, ipProtocol: published.transport.number,
            ports: [published.ports], portOffset: published.target &- published.port, hosts: hosts)
    }

    package func has(_ published: PublishedPort) -> Bool {
        (ipProtocol, address, ports, targets)
            == (published.transport.number, published.address, [published.ports], [published.targets])
    }
}

extension VIP {
    package var frontends: [Frontend] {
        addresses.map {
            Frontend(
                source: .object(path), device: routerPath, address: $0, ipProtocol: transport.number,
                ports: [PortRange(port, port)],
                pool: poolPath, externalPool: externalPoolPath, hosts: isPublished ? hosts : nil,
                isAnnounced: isPublished && isAnnounced, clients: clients, origin: ownership.origin)
        }
    }

    func conflicts(with others: [Frontend]) -> Bool {
        !others.isEmpty && frontends.contains { own in others.contains { own.conflicts(with: $0) } }
    }
}

extension Router {
    /// Those of `vips` and `publish`, without VIP objects.
    package var frontends: [Frontend] { vipFrontends + publishedFrontends }

    package var vipFrontends: [Frontend] {
        translation.virtual.map {
            Frontend(
                source: .routerVIP(id: $0.id), device: path, address: $0.address, ipProtocol: $0.ipProtocol,
                ports: $0.ports.sorted(), pool: DevicePath(tenant: path.tenant, name: $0.pool))
        }
    }

    var publishedFrontends: [Frontend] {
        zip(1..., publications).map { number, item in
            var frontend = Frontend(.publication(number: number), path, item.published, hosts: item.hosts)
            frontend.pool = item.pool.map { DevicePath(tenant: path.tenant, name: $0) }
            frontend.workload = item.machine(behind: path)
            return frontend
        }
    }
}

extension Port {
    /// Those of a container's published ports.
    var frontends: [Frontend] {
        published.joinedToRanges.map {
            var frontend = Frontend(.container(path), path.device, $0, hosts: host.map { [$0] } ?? [])
            frontend.workload = path
            return frontend
        }
    }
}

extension Topology {
    package func frontends(of router: Router) -> [Frontend] {
        router.frontends + vips.of(router.path).flatMap(\.frontends)
    }

    /// Reads all ports.
    package var containerFrontends: [Frontend] {
        ports.values.filter { !$0.published.isEmpty && $0.host != nil }.sorted { $0.path < $1.path }
            .flatMap(\.frontends)
    }
}
