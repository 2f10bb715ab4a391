// SPDX-License-Identifier: Apache-2.0
import Gossip
import Topology

/// Decides which members of a router's pools a host checks.
///
/// The host of the router's monitor port checks them all. Only a leader can move that port. So while the port's host is
/// lost, every other host checks its own members. Their answers never leave the host, so hosts needn't agree.
package struct CheckScope: Sendable {
    /// The members that a host checks.
    package enum Members: Sendable { case nobody, own, all }

    package private(set) var members = Members.nobody
    /// Start of the wait for a leader or for the port's host, monotonic nanoseconds.
    private var waitingSince: UInt64?
    /// Whether the port's host was lost in a way that makes a leader move the port.
    private var mayHaveMoved = false

    /// A little less than the time after which the leader moves the port of a silent host.
    private static let moveTime = PathMonitor<Int>.confirmationTime - 1_000_000_000
    /// Time that a leader has to appear, or to move the port.
    private static let patience: UInt64 = 1_500_000_000

    package init() {}

    /// Whether time alone may change the decision.
    package var isWaiting: Bool { waitingSince != nil }

    /// Decides anew.
    ///
    /// - Parameters:
    ///   - checker: the host of the monitor port; `nil` for this one.
    ///   - isStale: whether this host misses changes. The port may then have moved while its host was lost.
    package mutating func update(checker: String?, _ view: PeerView, isStale: Bool = false, now: UInt64) {
        // After a restart the topology may be outdated, and another host may get the answers by now. A leader tells.
        if checker == nil, view.hasLeader || members == .all {
            members = .all
            waitingSince = nil
            mayHaveMoved = false
            return
        }
        if let checker, view.peers[checker]?.isLost != true, !(isStale && members == .own && mayHaveMoved) {
            members = .nobody
            waitingSince = nil
            mayHaveMoved = false
            return
        }
        let since = waitingSince ?? now
        waitingSince = since
        if now - since >= Self.moveTime || checker.map({ view.peers[$0]?.contact == .stopped }) != false {
            mayHaveMoved = true
        }
        members = now - since >= Self.patience ? .own : .nobody
    }

    /// Whether this host checks a member.
    ///
    /// - Parameter host: the host of the member's port; `nil` if no single host is known.
    package func includes(memberOn host: String?, own: String, _ view: PeerView) -> Bool {
        switch members {
        case .nobody: return false
        case .own: return host.map { $0 == own } ?? view.isIsolated
        case .all:
            // A host that lacks only its tunnel to here checks its own members. We would overwrite its results.
            guard let peer = host.flatMap({ view.peers[$0] }) else { return true }
            return peer.tunnel != .down || peer.standing == nil
        }
    }
}

extension Topology {
    /// This topology with monitor ports of lost hosts moved to a host that stands in for them.
    ///
    /// - Parameter lost: the lost host by router. A port that has moved meanwhile stays where it is.
    package func withMonitorPorts(from lost: [DevicePath: String], on host: String) -> Topology {
        var topology = self
        for (router, checker) in lost {
            let path = PortPath(device: router, name: Port.monitorName)
            guard var port = ports[path], case .exterior(checker, let interface) = port.attachment else { continue }
            port.attachment = .exterior(host: host, interface: interface)
            topology.ports[path] = port
        }
        return topology
    }
}
