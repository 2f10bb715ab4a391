// SPDX-License-Identifier: Apache-2.0
import Diagnosis
import Glibc
import HostStack
import Linux
import Netlink
import Store
import TLS
import Topology
import Wire

/// Measures the host that it runs on. It changes nothing, except that the kernel may load modules.
package struct HostSurvey: Sendable {
    package typealias Credentials = (certificate: Certificate, authorities: [Certificate])

    private let name: String
    private let stage: HostFacts.Stage
    private let directory: String
    /// Ports that should be free.
    package var ports: [TakenPort] = []
    /// Reads the node's certificate from its files; `nil` if there is no node.
    package var credentials: (@Sendable () throws -> Credentials)?
    /// The kernel of a running node, which knows it already; `nil` to try it.
    package var kernel: KernelFacts?
    package var hasRoutedUnderlay = false
    /// `nil` if there is no node.
    private var addresses: Set<IPAddress>?
    /// Virtual ports by interface.
    private var bindings: [String: String] = [:]

    /// - Parameter directory: that of the node. It needn't exist.
    package init(name: String, stage: HostFacts.Stage, directory: String) {
        self.name = name
        self.stage = stage
        self.directory = directory
    }

    /// The ports that a node opens.
    package static func ports(peer: Int?, api: Int?, hasVXLAN: Bool, vxlanPort: UInt16 = VXLAN.port) -> [TakenPort] {
        var ports =
            peer.map { [TakenPort(.peers, isTCP: true, port: $0), TakenPort(.peers, isTCP: false, port: $0)] } ?? []
        if let api { ports.append(TakenPort(.api, isTCP: true, port: api)) }
        if hasVXLAN { ports.append(TakenPort(.tunnels, isTCP: false, port: Int(vxlanPort))) }
        return ports
    }

    /// Whether a host has VXLAN tunnels.
    package static func hasVXLAN(_ host: String, in topology: Topology) -> Bool {
        topology.hosts[host]?.tunnelAddresses.keys.contains { topology.zones[$0]?.carriers.contains(.vxlan) == true }
            ?? false
    }

    /// Includes the addresses and bound interfaces of the host's node.
    package mutating func include(_ topology: Topology, peerAddress: String) {
        let own = splitAddress(peerAddress).flatMap { IPAddress($0.host) }
        addresses = Set((topology.hosts[name]?.tunnelAddresses ?? [:]).values).union(own.map { [$0] } ?? [])
        bindings = topology.ports.bound(to: name).compactMapValues { $0.first?.description }
    }

    /// Returns within `DoctorLimits.diskSeconds`, without the facts that took longer.
    package func measure() async -> HostFacts {
        let seconds = DoctorLimits.diskSeconds
        async let disk = Blocking.run(seconds: seconds) { DiskFacts(measuring: directory) }
        async let certificate = Blocking.run(seconds: seconds) { credentials.map(Self.certificate) }
        var facts = await Blocking.run(seconds: seconds) { network() } ?? HostFacts(name: name, stage: stage)
        var hanging = DiskFacts(path: directory)
        hanging.isHanging = true
        facts.disk = await disk ?? hanging
        facts.certificate = await certificate ?? nil
        facts.clockSeconds = wallSeconds()
        return facts
    }

    private func network() -> HostFacts {
        var facts = HostFacts(name: name, stage: stage)
        var program = stat()
        if stat("/proc/self/exe", &program) == 0 { facts.programSeconds = Int64(program.st_mtim.tv_sec) }
        facts.kernel = kernel ?? Self.tryKernel()
        facts.conflicts = SavedRuleset.check().map {
            [ConflictFacts($0.conflict.cause, remedy: $0.conflict.remedy)]
        }
        if hasRoutedUnderlay { facts.losesRoutesToNetworkd = NetworkdSettings.removesForeignRoutes() }
        // Without these lists, the facts that follow stay unmeasured.
        guard let route = try? RouteNetlink(), let links = try? route.links(), let own = try? route.addresses(of: links)
        else { return facts }
        facts.takenPorts = ports.compactMap { $0.withHolder(links) }
        facts.missingAddresses = addresses?.filter { address in
            !own.contains { $0.own == address || $0.link == "lo" && $0.network.contains(address) }
        }
        .sorted().map(\.description)
        let names = Dictionary(links.map { ($0.index, $0.name) }) { first, _ in first }
        let global = Dictionary(grouping: own.filter { $0.own.v6?.isLinkLocal != true }, by: \.link)
        facts.interfaces = links.compactMap { link in
            var interface = InterfaceFacts(name: link.name, kind: link.kind)
            if InterfaceFacts.ownKinds[link.name] != nil { return interface }
            interface.port = bindings[link.name]
            interface.master = names[link.master].flatMap { $0 == InterfaceFacts.datapath ? nil : $0 }
            interface.addresses = (global[link.name] ?? []).map(\.own.description)
            return interface.port != nil && (interface.master != nil || !interface.addresses.isEmpty) ? interface : nil
        }
        return facts
    }

    /// Asks for openvswitch, and adds a node's filters to the loopback interface of a namespace that ends at once.
    private static func tryKernel() -> KernelFacts {
        var facts = KernelFacts(hasOpenVSwitch: (try? NetlinkSocket(protocol: 16).family("ovs_datapath")) != nil)
        if facts.hasOpenVSwitch == true {
            facts.missingModules = ([.vxlan] + KernelModule.forTracking).filter { $0.isMissing() }.map(\.rawValue)
            facts.hasConntrackZones = try? ConntrackNetlink().hasZones()
        }
        let namespace: NetworkNamespace
        do { namespace = try NetworkNamespace.make("the tc filter test") } catch {
            facts.filterFailure = "\(error)"
            facts.lacksRights = true
            return facts
        }
        do {
            try namespace.inside { [facts] in
                let control = try TrafficControl()
                _ = try control.addHolder(to: 1)
                try control.add(.dropOtherSources, to: 1)
                // The userspace engine checks the sources of tunnel packets itself.
                guard facts.hasOpenVSwitch == true else { return }
                try control.add(.accept(source: IPv4Address(bits: 0xc000_0201)), to: 1)
            }
        } catch { facts.filterFailure = "\(error)" }
        return facts
    }

    private static func certificate(_ read: @Sendable () throws -> Credentials) -> CertificateFacts {
        var facts = CertificateFacts()
        do {
            let credentials: Credentials
            do { credentials = try read() } catch {
                // A renewal replaces key and certificate one after the other.
                usleep(300_000)
                credentials = try read()
            }
            facts.endSeconds = credentials.certificate.notAfter
            facts.authorityEndSeconds =
                credentials.authorities.filter { $0.hasSigned(credentials.certificate) }.map(\.notAfter).max()
        } catch { facts.failure = briefly(error) }
        return facts
    }
}
