// SPDX-License-Identifier: Apache-2.0
import HostStack
import Netlink
import Topology
import Wire

/// The translations of a host's published VIPs. Each ``HostPlan`` takes them from the previous one, and reads only the VIPs that
/// have changed.
struct PublishedVIPs {
    /// All that the translations depend on besides the VIPs.
    struct Basis: Equatable {
        var host = ""
        var links: [DevicePath: EgressID] = [:]
        /// The host's entry addresses in the families of each router.
        var entries: [DevicePath: [IPAddress]] = [:]
        var hostAddresses: Set<IPAddress> = []
        var reserved: [Listener] = []
    }

    /// The VIPs that one rule matches. Rules are spread over several chains, because a change rewrites a whole chain.
    struct Group: Hashable, Comparable {
        var isAtHostAddresses: Bool
        var shard: UInt16
        var mark: UInt32
        var entry: IPAddress

        var chain: String { "\(isAtHostAddresses ? "host_vips" : "vips")\(shard)" }

        static func < (a: Self, b: Self) -> Bool { (a.chain, a.mark, a.entry) < (b.chain, b.mark, b.entry) }
    }

    private static let shards: UInt16 = 16

    private(set) var targets: [VIPFrontend: VIPTarget] = [:]
    private(set) var entryPorts: [Group: [VIPFrontend: UInt16]] = [:]
    /// The announced ones among them. Other computers' requests to these go to the router as they are.
    private(set) var untranslated: [Group: Set<VIPFrontend>] = [:]
    /// The number of VIPs with `announce` at each address.
    private(set) var announced: [IPAddress: Int] = [:]
    /// VIPs at the node's own ports.
    private(set) var refused: [DevicePath: VIP] = [:]
    /// The rules of unchanged groups.
    var rules: [Group: String] = [:]
    private var basis = Basis()
    private var vips = NamedTable<VIP>()

    mutating func update(_ current: NamedTable<VIP>, _ basis: Basis) {
        if basis != self.basis { self = Self() }
        self.basis = basis
        let changed = vips.changes(to: current)
        // Removals come first, because another VIP may take over an address and port.
        for path in changed { if let vip = vips[path] { set(vip, isPresent: false) } }
        for path in changed { if let vip = current[path] { set(vip, isPresent: true) } }
        vips = current
    }

    private mutating func set(_ vip: VIP, isPresent: Bool) {
        guard vip.isPublished(on: basis.host), let link = basis.links[vip.routerPath] else { return }
        let ipProtocol = vip.transport.number
        if basis.reserved.contains(where: { $0.port == vip.port && $0.ipProtocol == ipProtocol }),
            vip.addresses.contains(where: { $0.isUnspecified || basis.hostAddresses.contains($0) })
        {
            refused[vip.path] = isPresent ? vip : nil
            return
        }
        for address in vip.addresses {
            guard let entry = basis.entries[vip.routerPath]?.first(where: { $0.family == address.family }) else {
                continue
            }
            let frontend = VIPFrontend(address, ipProtocol: ipProtocol, port: vip.port)
            let group = Group(
                isAtHostAddresses: address.isUnspecified, shard: vip.entryPort % Self.shards, mark: link.mark,
                entry: entry)
            targets[frontend] = isPresent ? VIPTarget(entry, port: vip.entryPort, link: link) : nil
            entryPorts[group, default: [:]][frontend] = isPresent ? vip.entryPort : nil
            if entryPorts[group]?.isEmpty == true { entryPorts[group] = nil }
            rules[group] = nil
            guard vip.isAnnounced, !address.isUnspecified else { continue }
            if !basis.hostAddresses.contains(address) {
                targets[frontend]?.isAnnounced = true
                if isPresent {
                    untranslated[group, default: []].insert(frontend)
                } else {
                    untranslated[group]?.remove(frontend)
                }
                if untranslated[group]?.isEmpty == true { untranslated[group] = nil }
            }
            let count = announced[address, default: 0] + (isPresent ? 1 : -1)
            announced[address] = count == 0 ? nil : count
        }
    }
}
