// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// A validated manifest: a topology and an optional lab.
package struct Manifest: Sendable {
    /// File name as given.
    package var file: String
    /// Has revision 0. Has tunnel keys unless it was read for a cluster.
    package var topology: Topology
    /// The `lab` part; `nil` when the file has none.
    package var lab: LabPlan?
    package var tenants: Set<String> = []
    /// Hosts and zones that the file configures.
    package var others: Set<ObjectKey> = []
    /// Bindings of ports and states of servers that the file names.
    package var running = RunningState()
}

/// The `lab` section of a manifest: machines for the ports, and their expected connectivity.
package struct LabPlan: Sendable, Equatable {
    /// Hosts to make, in order.
    package var hosts: [String] = []
    /// Hosts that take the userspace engine even if the kernel has openvswitch.
    package var userspaceHosts: Set<String> = []
    /// Routers between hosts; none: hosts are on switches.
    package var fabric: [String] = []
    /// Machines by the port that they are behind.
    package var machines: [PortPath: Machine] = [:]
    /// The world beyond uplinks; `nil`: there is none.
    package var outside: Outside?
    /// Networks outside that ports of bridges lead to.
    package var lans: [String: LAN] = [:]
    package var expectations: [Expectation] = []

    /// Limited because all hosts share one /24.
    package static let mostHosts = 250
    /// Maximum tunnel zones per lab.
    package static let mostZones = 3
    /// Maximum number of routers of ``fabric``.
    package static let mostRouters = 4

    package init() {}

    /// A machine: a network namespace with one interface.
    package struct Machine: Sendable, Equatable {
        package var host: String
        /// The host's interface for it.
        package var interface: String
        package var mac: MACAddress
        /// The addresses on the untagged network.
        package var addresses: [InterfaceAddress] = []
        /// The addresses in VLANs, for machines behind trunks.
        package var vlans: [UInt16: [InterfaceAddress]] = [:]
        /// The default gateways, one a family at most.
        package var gateways: [IPAddress] = []
        /// Whether the topology contains the machine's MAC and addresses; otherwise they are learned.
        package var isDeclared = true
        /// The second port of a machine that relays frames between two ports.
        package var wire: Wire?

        /// The other end of a wire.
        package struct Wire: Sendable, Equatable {
            package var port: PortPath
            /// The host's interface for it.
            package var interface: String
        }
        /// The host's interfaces for it.
        package var interfaces: [String] { [interface] + (wire.map { [$0.interface] } ?? []) }
    }
}

/// Something that the lab checks.
package struct Expectation: Sendable, Hashable, CustomStringConvertible {
    /// The test traffic.
    package enum Probe: Sendable, Hashable, CustomStringConvertible {
        case icmp
        /// A connection to a port.
        case tcp(UInt16)
        /// A datagram to a port, and one back.
        case udp(UInt16)

        /// As in a manifest.
        package var description: String {
            switch self {
            case .icmp: "icmp"
            case .tcp(let port): "tcp \(port)"
            case .udp(let port): "udp \(port)"
            }
        }

        /// The packet that tries it, as `selvage trace` takes it.
        package func packet(to address: IPAddress) -> String {
            let host = address.family == .ipv6 ? "[\(address)]" : "\(address)"
            return switch self {
            case .icmp: "icmp to \(address)"
            case .tcp(let port): "tcp to \(host):\(port)"
            case .udp(let port): "udp to \(host):\(port)"
            }
        }
    }
    /// The destination of a probe.
    package enum Target: Sendable, Hashable, CustomStringConvertible {
        /// A machine, at its first address.
        case machine(PortPath)
        case address(IPAddress)

        /// As in a manifest.
        package var description: String {
            switch self {
            case .machine(let path): path.description
            case .address(let address): address.description
            }
        }
    }

    package var from: PortPath
    package var to: Target
    package var probe: Probe
    /// Selects the family if the target has both.
    package var family: AddressFamily?
    /// Whether it must work, or must not.
    package var reaches: Bool
    /// The machine that answers in an address's place, behind a translation.
    package var answerer: PortPath?
    /// The listening port, if it differs from the probed port.
    package var listening: UInt16?
    /// The source address that the responder must see.
    package var seenAs: IPAddress?

    /// As in a manifest.
    package var description: String {
        let from = LabPlan.name(of: from)
        return "\(from) \(reaches ? "reaches" : "cannot reach") \(to)"
            + (probe == .icmp ? "" : " \(probe)") + (family.map { $0 == .ipv4 ? " ipv4" : " ipv6" } ?? "")
            + (answerer.map {
                " at \(LabPlan.name(of: $0))" + (listening.map { " \($0)" } ?? "")
            } ?? "")
            + (seenAs.map { " as \($0)" } ?? "")
    }
}

/// Bounds of a manifest.
package enum ManifestLimits {
    /// Bytes that are read at most.
    package static let bytes = 4 << 20
    /// Maximum YAML nodes to visit, which bounds nested aliases.
    package static let nodes = 500_000
    /// Maximum nesting of lists and mappings.
    static let depth = 64
    /// Maximum errors in one report.
    package static let mistakes = 50
}
