// SPDX-License-Identifier: Apache-2.0
import Glibc
import HostStack
import Linux
import Netlink
import Wire

/// The boundary between a host and the virtual networks on it: it keeps former interfaces of machines closed to the host, keeps
/// strangers from the kernel's tunnel interfaces, and knows the interfaces that the host can't do without.
///
/// An interface is never open between two steps. It is closed before the datapath gives it up, and opened after the datapath has it
/// again. All rules are one ``InterfaceFilters``, and outlive the node.
///
/// Belongs to one thread at a time. Its methods block.
package struct HostBoundary: Sendable {
    package private(set) var vital = VitalInterfaces()
    private var ledger = InterfaceLedger()
    private var tunnels: [Int32: InterfaceFilters.Rule] = [:]
    private var writer: FilterWriter
    private let route: RouteNetlink
    private let routeChanges: DefaultRouteMonitor
    /// Links and default routes as of the last survey; the latter are `nil` when they have to be read again.
    private var links = LinkStack([])
    private var defaults: [RouteNetlink.Egress]?
    /// Interfaces whose filters another program changed, until that is reported.
    private var repaired: Set<Int32> = []
    private let file: String
    private var fileProblem: String?

    /// Size of the largest ledger that is read, bytes. A line has fewer than 256.
    private static let largestFile = 16 << 20
    private static var mark: UInt32 { InterfaceMark("lo")?.value ?? 0 }

    /// Readable when rules may need ``repair()``.
    package var trigger: Int32 { writer.trigger }

    /// - Parameter file: keeps the ledger for the next run.
    package init(file: String) throws {
        self.file = file
        writer = try FilterWriter()
        route = try RouteNetlink()
        routeChanges = try DefaultRouteMonitor()
    }

    // MARK: - The host

    /// Whether ``survey(own:peers:)`` is due although no link has changed.
    package mutating func needsSurvey() -> Bool {
        if routeChanges.hasChanged() { defaults = nil }
        return defaults == nil
    }

    /// Reads the host's links, addresses and routes, and finds the vital interfaces.
    ///
    /// - Parameters:
    ///   - own: the host's addresses for nodes and tunnels.
    ///   - peers: addresses that the host must reach.
    package mutating func survey(own: Set<IPAddress>, peers: Set<IPAddress>) {
        let effect: StaticString = "the interfaces that the host needs aren't known"
        guard let list = DroppedErrors.attempt(effect, { try LinkCache.table() }),
            let addresses = DroppedErrors.attempt(effect, { try route.addresses(of: list.all) })
        else {
            defaults = nil
            return
        }
        links = LinkStack(table: list)
        // A host may have a million routes, so they are read only after changes.
        let isLinkDown = (defaults ?? []).flatMap(\.links).contains { links[$0]?.isUp != true }
        if needsSurvey() || isLinkDown { defaults = DroppedErrors.attempt(effect) { try route.defaultRoutes() } }
        vital = VitalInterfaces(
            links, addresses: addresses.filter { own.contains($0.own) }.map { ($0.own, $0.link) },
            defaults: defaults ?? [],
            peers: peers.sorted().compactMap { peer in route.route(to: peer).map { (peer, $0) } })
        forgetUnneeded()
    }

    /// Takes over from an earlier run, of any version and engine. Call this after the first survey, before the datapath changes.
    ///
    /// - Parameters:
    ///   - wanted: the ports that are about to be bound, by interface. Whatever forwards for them now goes on.
    ///   - datapath: name of the kernel's datapath.
    package mutating func inherit(wanted: [String: String], engine: DatapathKind, datapath: String) {
        let text = Files.text(of: file, limit: Self.largestFile)
        ledger = InterfaceLedger(text: text ?? "", mark: Self.mark)
        let filters = writer.inherit()
        let chained = Set(((try? IngressGuard().chains()) ?? [:]).keys.compactMap { links[$0]?.index })
        let attached = Set(links[datapath].map(links.links(below:))?.map(\.index) ?? [])
        // Chains also come back with saved rules of nftables, so they count only if no run has left a ledger.
        for index in attached.union(filters.keys).union(text == nil ? chained : []) {
            guard let link = links[index] else { continue }
            if KernelDatapath.isOwn(link.name) {
                tunnels[index] = filters[index].flatMap(Self.rule(ofTunnel:))
            } else if ledger.entries[index] == nil {
                ledger.entries[index] = .init(port: "", state: .closed, acceptRA: Self.stopAutoconfiguration(link.name))
            }
        }
        for (name, port) in wanted {
            guard let index = links[name]?.index else { continue }
            // The userspace engine is about to remove the kernel's datapath.
            let isGuarded = chained.contains(index) || engine == .kernel && attached.contains(index)
            ledger.entries[index]?.port = port
            ledger.entries[index]?.state = isGuarded ? .guarded : .unguarded
        }
        forgetUnneeded()
        save()
        enforce()
    }

    private static func rule(ofTunnel filters: Set<TrafficFilter>) -> InterfaceFilters.Rule? {
        guard filters.contains(.dropOtherSources) else { return nil }
        return .tunnel(sources: Set(filters.compactMap { if case .accept(let source) = $0 { source } else { nil } }))
    }

    /// Forgets the interfaces that are gone, and gives the vital ones back to the host.
    private mutating func forgetUnneeded() {
        let unneeded = ledger.entries.keys.filter { index in
            links[index].map { vital.reasons[$0.name] != nil } ?? true
        }
        if unneeded.isEmpty { return }
        for index in unneeded { forget(index) }
        save()
        enforce()
    }

    // MARK: - Interfaces of machines

    /// Notes that the datapath has these interfaces now, and opens those that were closed.
    package mutating func bind(_ bindings: [(interface: String, port: String, isGuarded: Bool)]) {
        if bindings.isEmpty { return }
        for binding in bindings {
            let index = DroppedErrors.unlessGone("a workload may not be isolated from its host") {
                try route.index(of: binding.interface)
            }
            guard let index else { continue }
            let acceptRA = ledger.entries[index]?.acceptRA ?? Self.stopAutoconfiguration(binding.interface)
            ledger.entries[index] = .init(
                port: binding.port, state: binding.isGuarded ? .guarded : .unguarded, acceptRA: acceptRA)
        }
        save()
        enforce()
    }

    /// Closes the interfaces of ports. Call this before the datapath gives them up.
    package mutating func unbind(where isLeaving: (_ port: String) -> Bool) {
        ledger.unbind(where: isLeaving)
        enforce()
    }

    /// Gives a closed interface back to the host. Returns false if it isn't closed.
    package mutating func release(_ interface: String) -> Bool {
        guard let index = try? route.index(of: interface), ledger.entries[index]?.state == .closed else { return false }
        forget(index)
        save()
        enforce()
        return true
    }

    /// Gives all interfaces back to the host, for a node that doesn't run.
    package mutating func releaseAll() {
        ledger = InterfaceLedger(text: Files.text(of: file, limit: Self.largestFile) ?? "", mark: Self.mark)
        _ = writer.inherit()
        for index in ledger.entries.keys { forget(index) }
        unlink(file)
        enforce()
    }

    /// The closed interfaces by name, each with the port that had it last, or an empty text.
    package var closed: [String: String] {
        var closed: [String: String] = [:]
        for (index, entry) in ledger.entries where entry.state == .closed {
            if let name = interfaceName(index) { closed[name] = entry.port }
        }
        return closed
    }

    private mutating func forget(_ index: Int32) {
        guard let entry = ledger.entries.removeValue(forKey: index), let name = interfaceName(index) else { return }
        if entry.acceptRA != 0 { setSysctl("net/ipv6/conf/\(name)/accept_ra", "\(entry.acceptRA)") }
    }

    /// Sets `accept_ra` to 0, and returns its former value. Another program may open the interface for a moment, by removing the
    /// datapath or a rule. One router advertisement in that moment would redirect the host for hours.
    private static func stopAutoconfiguration(_ interface: String) -> UInt8 {
        let name = "net/ipv6/conf/\(interface)/accept_ra"
        let former = Files.text(of: "/proc/sys/\(name)").flatMap { UInt8($0) } ?? 0
        if former != 0 { setSysctl(name, "0") }
        return former
    }

    // MARK: - Tunnels

    /// Limits the kernel's tunnel interfaces to these outer sources.
    package mutating func setTunnels(_ interfaces: [String], sources: Set<IPv4Address>) {
        tunnels = [:]
        for name in interfaces {
            let index = DroppedErrors.unlessGone("a tunnel accepts all sources") { try route.index(of: name) }
            guard let index else { continue }
            tunnels[index] = .tunnel(sources: sources)
        }
        enforce()
    }

    /// Packets of other sources that the kernel's tunnel interfaces dropped.
    package var strangers: UInt64 { writer.drops(at: Array(tunnels.keys)) }

    // MARK: - Rules

    /// Restores rules that are missing. Returns a report if another program had changed some.
    package mutating func repair() -> HostReport? {
        if fileProblem != nil { save() }
        enforce()
        let names = exchange(&repaired, with: []).compactMap(interfaceName)
        if names.isEmpty { return nil }
        return HostReport(
            .filters,
            "another program removed the filters that protect this host from workloads and unknown tunnel sources, on "
                + HostReport.list(names) + ": they were restored")
    }

    /// Rules that aren't in force, for the operator.
    package var problems: [String] {
        let failures = writer.failures.compactMap { index, reason in
            interfaceName(index).map { name in
                tunnels[index] != nil
                    ? "\(name) can't check the sources of tunnel packets: \(reason)"
                    : "the filter between \(name) and this host can't be set: \(reason)"
            }
        }
        return failures.sorted() + [fileProblem].compactMap(\.self)
    }

    private mutating func enforce() {
        var network = InterfaceFilters()
        network.rules = ledger.rules(links).merging(tunnels) { _, tunnel in tunnel }
        repaired.formUnion(writer.apply(network))
        // On a kernel without such filters a machine loses its carrier instead. The next binding brings the interface up.
        for index in writer.failures.keys where network.rules[index] == .closed(except: []) {
            guard let link = links[index], link.mayLeadToMachine, link.isUp else { continue }
            DroppedErrors.unlessGone("a workload may not be isolated from its host") { try route.setDown(link.name) }
        }
    }

    /// Writes the ledger. It needn't survive a power cut, because the interfaces don't.
    private mutating func save() {
        let bytes = Array(ledger.text(mark: Self.mark).utf8)
        let temporary = file + ".new"
        do {
            let action = "record workload interfaces in \(file)"
            let descriptor = open(temporary, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0o600)
            if descriptor < 0 { throw SystemError(errno, action) }
            defer { close(descriptor) }
            let written = write(descriptor, bytes, bytes.count)
            if written != bytes.count { throw SystemError(written < 0 ? errno : ENOSPC, action) }
            if rename(temporary, file) < 0 { throw SystemError(errno, action) }
            fileProblem = nil
        } catch { fileProblem = "\(error): free space there, or mount it writable" }
    }
}
