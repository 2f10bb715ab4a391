// SPDX-License-Identifier: Apache-2.0
import FoundationEssentials
import Founding
import Glibc
import Linux
import Machines
import Netlink
import Runtimes
import Store
import Synchronization
import Topology
import Wire

/// Keeps the host's own legs in virtual networks, and their firewall rules, as the topology has them. See `HostLeg`.
///
/// Legs outlive the node, as the kernel's datapath does. No leg exists without its rules.
final class LegService: NodeService {
    private let context: NodeContext
    private struct Installed {
        var revision: UInt64?
        /// The ports that legs and rules were made for; `nil` before the first update, and after a failure.
        var ports: [Port]?
        var mtus: [Int] = []
        /// Exists while there are legs.
        var monitor: RuleMonitor?
    }
    private let installed = Mutex(Installed())

    init(_ context: NodeContext) { self.context = context }

    /// Services that listen on a leg's address start after the node.
    func start() { update() }

    func run() async { while await Beat.next(.seconds(1)) { update() } }

    /// Returns the failures by bridge. They are tried again with the next call.
    @discardableResult
    func update() -> [DevicePath: any Error] {
        installed.withLock { installed in
            let topology = context.replica.state.topology
            let ports =
                (installed.revision == topology.revision ? installed.ports : nil)
                ?? topology.ports(on: context.name, where: \.concernsLegs)
            installed.revision = topology.revision
            let legs = ports.compactMap(HostLeg.init)
            let isFlushed =
                installed.monitor?.authors().isEmpty == false && (try? Self.nft("list table \(HostLeg.table)")) == nil
            let mtus = legs.isEmpty ? [] : ports.compactMap { topology.bridges[$0.path.device].map(topology.mtu) }
            defer { installed.mtus = mtus }
            guard
                ports != installed.ports || mtus != installed.mtus || isFlushed
                    || !legs.allSatisfy({ interfaceExists($0.interface) })
            else {
                return [:]
            }
            let rules = Result {
                installed.monitor = legs.isEmpty ? nil : try installed.monitor ?? RuleMonitor()
                try Self.installRules(ports, file: context.configuration.directory.path + "/legs.nft")
            }
            var failures: [DevicePath: any Error] = [:]
            for port in ports {
                guard let leg = HostLeg(port) else { continue }
                do {
                    try rules.get()
                    try Self.raise(leg, GuestSettings(of: port, on: context.name, in: topology))
                } catch { failures[port.path.device] = error }
            }
            installed.ports = failures.isEmpty ? ports : nil
            context.alarms.set(
                .legs,
                failures.map {
                    Alarm(
                        .legs, about: "\($0)", "the host can't be attached to \($0): \($1)",
                        remedy: "mend that, or selvage detach \($0)")
                })
            return failures
        }
    }

    /// Removes the other legs. The rules go with the last one.
    static func remove(except kept: [HostLeg] = []) throws {
        let links = try RouteNetlink()
        let stale = try links.links().map(\.name).filter {
            $0.hasPrefix(HostLeg.prefix) && !kept.map(\.boundInterface).contains($0)
        }
        for name in stale { try links.remove(name) }
        if kept.isEmpty, !stale.isEmpty { try? nft("delete table \(HostLeg.table)") }
    }

    private static func installRules(_ ports: [Port], file: String) throws {
        try remove(except: ports.compactMap(HostLeg.init))
        guard let rules = HostLeg.rules(for: ports) else { return }
        do {
            let table = "table \(HostLeg.table)"
            try "\(table)\ndelete \(table)\n\(table) {\n\(rules)}\n".write(
                toFile: file, atomically: false, encoding: .utf8)
            try nft("--file", file)
        } catch {
            try remove()
            throw error
        }
    }

    private static func raise(_ leg: HostLeg, _ settings: GuestSettings) throws {
        let links = try RouteNetlink()
        let present = try links.addresses()
        // The leg's route would take the place of the host's own, perhaps the one to the other nodes.
        let new = settings.addresses.filter { own in
            !present.contains { $0.link == leg.interface && $0.network == own.network }
        }
        for other in present where other.link != leg.interface {
            guard let own = new.first(where: { $0.network.overlaps(other.network) }) else { continue }
            throw MachineError(
                .inUse, own.network, "overlaps \(other.network) of the host's interface \(other.link)",
                "attach a bridge with another subnet")
        }
        if !interfaceExists(leg.interface) {
            try Veth.add(leg.boundInterface, peer: leg.interface)
        }
        try links.setMAC(leg.interface, settings.mac)
        for name in [leg.boundInterface, leg.interface] { try links.setMTU(name, settings.mtu) }
        for (family, name, value) in [
            ("ipv6", "accept_ra", "0"), ("ipv4", "route_localnet", "1"), ("ipv4", "rp_filter", "1"),
        ] {
            setSysctl("net/\(family)/conf/\(leg.interface)/\(name)", value)
        }
        let old = present.filter { $0.link == leg.interface && $0.own.v6?.isLinkLocal != true }.map {
            InterfaceAddress($0.own, length: $0.network.length)
        }
        for address in old where !settings.addresses.contains(address) {
            try links.removeAddress(address, from: leg.interface)
        }
        for address in settings.addresses where !old.contains(address) {
            try links.addAddress(address, to: leg.interface)
        }
        try links.setUp(leg.interface)
    }

    static func nft(_ arguments: String...) throws {
        let places: [String] = ["/usr/sbin/nft", "/sbin/nft"]
        guard let program = places.first(where: { access($0, X_OK) == 0 }) else {
            throw MachineError(.invalid, "nft", "isn't installed", "apt install nftables")
        }
        let discard = Descriptor(open("/dev/null", O_WRONLY | O_CLOEXEC))
        let process = try withExtendedLifetime(discard) {
            try Spawn(program: program, arguments: ["nft"] + arguments, output: discard.number, error: discard.number)
                .start()
        }
        var status: Int32 = -1
        while waitpid(process, &status, 0) < 0, errno == EINTR {}
        if status != 0 {
            throw MachineError(.invalid, "nft \(arguments.joined(separator: " "))", "failed", "run it to see why")
        }
    }
}
