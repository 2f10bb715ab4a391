// SPDX-License-Identifier: Apache-2.0
import Linux
import Netlink
import Wire

/// The network namespace in which the kernel's encrypted tunnels have their clear side.
///
///     datapath -- sel-esp ==VXLAN== [ enclave: sel-xfrm ] ==ESP== the host's routes and cards
///
/// Its only link is an xfrm interface, which drops whatever has no policy and no key. So no rule has to keep clear packets
/// in or out: a flush of IPsec or of the firewall can only cause silence. The host's firewall, routes and other programs
/// never see the inner packets.
struct TunnelEnclave: Sendable {
    /// The VXLAN interface, in the host's namespace.
    static let interface = "sel-esp"
    static let interfaceID: UInt32 = 0x5e1_e5b0
    private static let link = "sel-xfrm"
    static let trialID = interfaceID + 1
    private static let trialLink = "sel-xfrm-trial"
    /// No limit: flows answer packets that are too large for the underlay.
    private static let mtu = 65_535

    let port: UInt16
    private let namespace: NetworkNamespace
    private var keeper: TunnelKeeper
    private var addresses: Set<IPAddress> = []

    /// Takes over that of an earlier run; `nil` if there is none.
    static func find() throws -> TunnelEnclave? {
        guard let keeper = TunnelKeeper.find(), let port = keeper.port else { return nil }
        let namespace = try keeper.namespace()
        // Any other link would be a way for clear packets.
        guard try namespace.route({ try $0.links() }).filter(\.isUp).map(\.name).sorted() == ["lo", link]
        else {
            keeper.end()
            return nil
        }
        let own = try namespace.route { try $0.addresses() }.filter {
            $0.own.family == .ipv4 && $0.network.length == 32
        }
        return Self(port: port, namespace: namespace, keeper: keeper, addresses: Set(own.map(\.own)))
    }

    static func make(port: UInt16) throws -> TunnelEnclave {
        let sockets = try TunnelKeeper.sockets(port: port)
        let host = try RouteNetlink()
        if interfaceExists(interface) { try host.remove(interface) }
        if !interfaceExists(link) { try host.addIPsecInterface(link, id: interfaceID) }
        let namespace = try NetworkNamespace.make("of encrypted tunnels")
        try host.move(link, toNamespace: namespace.descriptor.number)
        try namespace.route { inside in
            try inside.setUp("lo")
            try inside.setMTU(link, mtu)
            try inside.setUp(link)
            try inside.addDefaultRoute(by: link)
        }
        // Last, so that a later run finds a keeper only with a complete namespace.
        return Self(
            port: port, namespace: namespace, keeper: try .start(namespace, sockets, port: port))
    }

    /// Throws if the kernel has no xfrm interfaces.
    static func tryLink() throws {
        let host = try RouteNetlink()
        // An enclave that has just ended may still have the usual ID.
        if !interfaceExists(trialLink) { try host.addIPsecInterface(trialLink, id: trialID) }
        try host.remove(trialLink)
    }

    func addInterface() throws {
        if interfaceExists(Self.interface) { return }
        let host = try NetworkNamespace.open("/proc/thread-self/ns/net")
        defer { withExtendedLifetime(host) {} }
        try namespace.route { try $0.addVXLAN(Self.interface, port: VXLAN.port, namespace: host.descriptor.number) }
    }

    /// Sets the inner addresses of this host.
    mutating func setAddresses(_ wanted: Set<IPAddress>) throws {
        for address in wanted.subtracting(addresses) {
            try namespace.route { try $0.addAddress(InterfaceAddress(address, length: 32), to: "lo") }
            addresses.insert(address)
        }
        for address in addresses.subtracting(wanted) {
            try namespace.route { try $0.removeAddress(InterfaceAddress(address, length: 32), from: "lo") }
            addresses.remove(address)
        }
    }

    /// Starts another keeper if the last has ended. Returns whether it did.
    mutating func reviveKeeper() throws -> Bool {
        if keeper.isRunning { return false }
        keeper.end()
        keeper = try .start(namespace, try TunnelKeeper.sockets(port: port), port: port)
        return true
    }

    /// The kernel takes its time with a namespace, and the link's ID would be taken meanwhile.
    func remove() throws {
        keeper.end()
        try namespace.route { try $0.remove(Self.link) }
    }
}

extension NetworkNamespace {
    fileprivate func route<Value: Sendable>(_ body: @escaping @Sendable (RouteNetlink) throws -> Value) throws -> Value
    {
        try inside { try body(try RouteNetlink()) }
    }
}
