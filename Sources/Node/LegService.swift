// SPDX-License-Identifier: Apache-2.0
import Datapath
import FoundationEssentials
import Founding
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
    /// Only jobs of `worker` lock it.
    private let installed = Mutex(Installed())
    /// Waits for `nft`, which may hang.
    private let worker: SerialThread
    private let isScheduled = Atomic(false)
    private let isStopping = Atomic(false)

    init(_ context: NodeContext) throws {
        self.context = context
        worker = try SerialThread("sel-legs")
    }

    /// Services that listen on a leg's address start after the node. So it waits for the legs, unless `nft` hangs.
    func start() throws {
        let waker = try Waker()
        updateSoon()
        worker.add { waker.wake() }
        waker.wait(until: monotonicNanoseconds() + NFTCommand.slowSeconds * 1_000_000_000)
    }

    func run() async { while await Beat.next(.seconds(1)) { updateSoon() } }

    func withdraw() { isStopping.store(true, ordering: .relaxed) }

    /// Waits for the update in progress. The thread stays, because a late request may still add a job.
    func stop() {
        let done = Reply<Bool>()
        worker.add { done.put(true) }
        _ = done.take()
    }

    /// Makes the legs match the topology. Throws if that fails for this bridge.
    func updateLeg(in bridge: DevicePath) async throws {
        try await worker.run { [self] in
            if isStopping.load(ordering: .relaxed) { throw StoreRefusal.stopped("it is shutting down") }
            if let error = update()[bridge] { throw error }
        }
    }

    private func updateSoon() {
        if isScheduled.exchange(true, ordering: .acquiringAndReleasing) { return }
        worker.add { [self] in
            isScheduled.store(false, ordering: .releasing)
            if !isStopping.load(ordering: .relaxed) { update() }
        }
    }

    /// Raises an alarm, which the end of the update replaces. Returns whether to go on waiting for `nft`.
    private func noteHang() -> Bool {
        context.alarms.raise(
            Alarm(
                .legs, about: "nft", "nft hangs, so the host's attachments and published ports don't change",
                remedy: "look for a program that keeps nftables busy"))
        return !isStopping.load(ordering: .relaxed)
    }

    /// Returns the failures by bridge. They are tried again with the next call.
    @available(*, noasync)
    @discardableResult
    private func update() -> [DevicePath: any Error] {
        defer { context.alarms.clear(.legs, about: "nft") }
        return installed.withLock { installed in
            let topology = context.replica.state.topology
            let ports =
                (installed.revision == topology.revision ? installed.ports : nil)
                ?? topology.ports(on: context.name, where: \.concernsLegs)
            installed.revision = topology.revision
            let legs = ports.compactMap(HostLeg.init)
            let isFlushed =
                installed.monitor?.authors().isEmpty == false
                && (try? NFTCommand.run(["list table \(HostLeg.table)"], keepsWaiting: noteHang)) == nil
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
                try installRules(ports, file: context.configuration.directory.path + "/legs.nft")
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
            if legs.isEmpty, case .failure(let error) = rules {
                DroppedErrors.note("the host stays in a network that it has left", error)
                installed.ports = nil
            }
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
    @available(*, noasync)
    static func remove(except kept: [HostLeg] = [], keepsWaiting: () -> Bool = { true }) throws {
        let links = try RouteNetlink()
        let stale = try links.links().map(\.name).filter {
            $0.hasPrefix(HostLeg.prefix) && !kept.map(\.boundInterface).contains($0)
        }
        for name in stale { try links.remove(name) }
        guard kept.isEmpty, !stale.isEmpty else { return }
        // Naming the table first makes it if it is gone already.
        DroppedErrors.attempt("the rules of the host's attachments stay") {
            try NFTCommand.run(
                ["add table \(HostLeg.table); delete table \(HostLeg.table)"], keepsWaiting: keepsWaiting)
        }
    }

    private func installRules(_ ports: [Port], file: String) throws {
        try Self.remove(except: ports.compactMap(HostLeg.init), keepsWaiting: noteHang)
        guard let rules = HostLeg.rules(for: ports) else { return }
        do {
            let table = "table \(HostLeg.table)"
            let script = "\(table)\ndelete \(table)\n\(table) {\n\(rules)}\n"
            if (try? script.write(toFile: file, atomically: false, encoding: .utf8)) != nil {
                try NFTCommand.run(["--file", file], keepsWaiting: noteHang)
            } else {
                // A full disk must not take the legs away. Arguments hold less than a file, and less each than together.
                try NFTCommand.run(script.split(separator: "\n").map { $0 + "\n" }, keepsWaiting: noteHang)
            }
        } catch {
            try Self.remove(keepsWaiting: noteHang)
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
}
