// SPDX-License-Identifier: Apache-2.0
import Datapath
import Founding
import Linux
import Netlink
import Store
import Synchronization
import Topology
import Wire

/// Finds the addresses that a node needs and that its host has lost.
///
/// An address that the host never had isn't lost: it is that of a NAT in front of the host.
struct LostAddresses {
    /// The needed addresses that the host has had, in this run or an earlier one.
    private(set) var local: Set<IPAddress>
    /// Those of them that are missing, each since a time in monotonic nanoseconds.
    private(set) var missing: [IPAddress: UInt64] = [:]

    /// Network managers remove an address for a moment when they reconfigure its interface.
    static let graceNanoseconds: UInt64 = 2_000_000_000

    init(local: Set<IPAddress>) { self.local = local }

    /// Returns the lost addresses, in order.
    mutating func update(needed: Set<IPAddress>, present: Set<IPAddress>, now: UInt64) -> [IPAddress] {
        local = local.union(present).intersection(needed)
        missing = Dictionary(uniqueKeysWithValues: local.subtracting(present).map { ($0, missing[$0] ?? now) })
        return missing.filter { now - $0.value >= Self.graceNanoseconds }.keys.sorted()
    }
}

/// Raises an alarm while the host lacks an address of its node or of its tunnels.
final class AddressWatch: NodeService {
    private let context: NodeContext
    private let linksChanged = Atomic(true)

    init(_ context: NodeContext) { self.context = context }

    func handle(_ event: NodeEvent) {
        if case .linksChanged = event { linksChanged.store(true, ordering: .relaxed) }
    }

    func run() async {
        let file = context.identityFile
        var lost = LostAddresses(local: Set((file.current.localAddresses ?? []).compactMap { IPAddress($0) }))
        var checked: Set<IPAddress> = []
        repeat {
            file.save()
            let needed = self.needed
            // No event reports changes of IPv6 addresses.
            let mustPoll = !lost.missing.isEmpty || needed.contains { $0.family == .ipv6 }
            guard linksChanged.exchange(false, ordering: .relaxed) || mustPoll || needed != checked else { continue }
            let addresses = await context.hostThread.run {
                DroppedErrors.attempt("the host's addresses aren't checked") { try RouteNetlink().addresses() }
            }
            checked = addresses == nil ? [] : needed
            guard let addresses else { continue }
            let gone = lost.update(needed: needed, present: Set(addresses.map(\.own)), now: monotonicNanoseconds())
            file.edit { $0.localAddresses = lost.local.map(\.description).sorted() }
            report(gone)
        } while await Beat.next(.seconds(1))
    }

    private var needed: Set<IPAddress> {
        let own = context.identityFile.current.addresses
        let tunnels = context.replica.withState { [name = context.name] in $0.topology.hosts[name]?.tunnelAddresses }
        return own.all.union((tunnels ?? [:]).filter { own.tunnels[$0.key] == nil }.values)
    }

    private func report(_ gone: [IPAddress]) {
        if gone.isEmpty { return context.alarms.clear(.address) }
        let name = context.name
        let ofNode = HostAddresses(peer: context.identity.peerAddress, api: context.identity.apiAddress).all
        let zones = context.replica.withState { $0.topology.hosts[name]?.tunnelAddresses } ?? [:]
        let tunnels = zones.filter { gone.contains($0.value) && !ofNode.contains($0.value) }.keys.sorted()
        let arguments =
            (ofNode.isDisjoint(with: gone) ? [] : ["\(name)=ADDRESS"])
            + tunnels.map { "--tunnel \(name)/\($0)=ADDRESS" }
        context.alarms.raise(
            Alarm(
                .address, "\(name) no longer has its address \(gone.map(\.description).joined(separator: " and "))",
                remedy: "put it back; or stop the node and run selvage cluster renumber "
                    + "\(arguments.joined(separator: " ")), with all hosts that got other addresses"))
    }
}
