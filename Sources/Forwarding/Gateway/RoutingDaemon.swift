// SPDX-License-Identifier: Apache-2.0
import Linux
import Topology
import Wire

/// Third-party routing daemon that serves one uplink, in a network namespace of its own. Routes are exchanged through kernel routing tables
/// of that namespace. The main table has learned routes, ``announcedTable`` has prefixes to announce.
protocol RoutingDaemon {
    /// Kernel routing table with the prefixes to announce.
    static var announcedTable: UInt32 { get }

    /// Whether it was started, and ``ended()`` hasn't reported its end.
    var isRunning: Bool { get }

    /// Checks whether it ended by itself. Returns its exit status once.
    mutating func ended() -> Int32?

    /// Configures the daemon for a plan, before or after its start. Returns a message about parts that are left out.
    ///
    /// - Throws: ``DaemonBusy`` if the caller should try again soon, other errors if the plan can't be applied.
    mutating func configure(_ plan: UplinkPlan) throws -> String?

    /// Starts the daemon with the last configuration. It ends with this process.
    ///
    /// - Parameters:
    ///   - isRecovering: whether it takes over the routes that an earlier daemon left in the kernel.
    ///   - log: receives its output.
    /// - Returns: a message about further parts that are left out.
    mutating func start(in namespace: NetworkNamespace, isRecovering: Bool, log: Int32) throws -> String?

    /// Ends it gracefully, or kills it if that takes too long.
    mutating func stop()

    /// Updates the costs of destinations, if the kernel's routes don't have them.
    ///
    /// - Parameter isUrgent: whether the caller needs current costs; otherwise the daemon may skip the update.
    /// - Returns: destinations whose cost changed; `nil` if costs can't be read now.
    mutating func followCosts(isUrgent: Bool, now: UInt64) -> Set<Prefix>?

    /// Cost of a destination at the last update; `nil` if the kernel's route has it.
    func cost(of prefix: Prefix) -> UInt32?

    func removeFiles()
}

/// Error of a daemon that can't be configured at the moment.
struct DaemonBusy: Error {}

/// Failure of a routing daemon, as text for operators.
struct GatewayError: Error, CustomStringConvertible {
    let description: String
    init(_ description: String) { self.description = description }
}

/// Values common to all routing daemons.
enum Routing {
    /// Cost of routes without a known cost. It is higher than any BGP cost.
    static let unknownCost: UInt32 = 1 << 31
    /// Time that peers keep routes of a restarting daemon, seconds. It is longer than a restart takes, and limits the loss if the daemon
    /// doesn't return.
    static let restartSeconds = 5
}

/// Cost of a route, comparable between all daemons of a router. It compares local preference first, then the length of the AS path, then
/// MED (RFC 4271 section 9.1).
///
/// - Returns: at least 1, because the kernel doesn't store 0 beside a route, and a route without a cost is the last choice.
func routeCost(preference: UInt32, systems: UInt32, metric: UInt32) -> UInt32 {
    max(1, (4095 - min(preference, 4095)) * 524_288 + min(systems, 127) * 4096 + min(metric, 4095))
}

/// Name of a peer in a daemon's configuration. It depends on the address alone, so that the session survives changes of other peers.
func daemonName(of peer: BGPPeer) -> String {
    "peer_" + String(peer.address.description.map { $0.isHexDigit ? $0 : "_" })
}

/// The name of a peer's filters for one of its families.
func daemonName(of peer: BGPPeer, _ family: AddressFamily) -> String {
    daemonName(of: peer) + (family == peer.address.family ? "" : "_\(family.keyword)")
}

extension AddressFamily {
    /// The family's name in the languages of routing daemons.
    package var keyword: String { "ipv\(rawValue)" }
}

extension [String] {
    /// Text of a file with these lines.
    package var fileText: String { joined(separator: "\n") + "\n" }
}

extension UplinkPlan {
    /// Makes the kind of daemon that the uplink names.
    ///
    /// - Parameters:
    ///   - files: path prefix of its files.
    ///   - shutdownRelay: graceful end if this process is killed; `nil`: the daemon is killed at once.
    func makeDaemon(files: String, shutdownRelay: GracefulShutdownRelay?) -> any RoutingDaemon {
        switch uplink.daemon {
        case .bird: BirdDaemon(files: files, shutdownRelay: shutdownRelay)
        case .frr: FRRDaemon(files: files, shutdownRelay: shutdownRelay)
        }
    }

    /// Queries the daemon for the state of its sessions.
    func peers(files: String) throws -> [PeerStatus] {
        switch uplink.daemon {
        case .bird: try BirdDaemon.peers(of: self, files: files)
        case .frr: try FRRDaemon.peers(of: self, files: files)
        }
    }

    /// Kernel routing table with the prefixes that the daemon announces.
    var announcedTable: UInt32 {
        switch uplink.daemon {
        case .bird: BirdDaemon.announcedTable
        case .frr: FRRDaemon.announcedTable
        }
    }

    var lacksIPv4Address: Bool { !addresses.contains { $0.address.family == .ipv4 } }

    /// Own address for a session: the port's address in the peer's network, or any of the same family. For a link-local peer, the port's
    /// link-local address.
    func own(toward peer: BGPPeer) -> IPAddress? {
        if peer.address.v6?.isLinkLocal == true { return IPAddress(IPv6Address.linkLocal(for: mac)) }
        let same = addresses.filter { $0.address.family == peer.address.family }
        return (same.first { $0.network.contains(peer.address) } ?? same.first)?.address
    }
}
