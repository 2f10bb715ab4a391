// SPDX-License-Identifier: Apache-2.0
import Synchronization
import Topology
import Wire

/// This host's end of tunnels, for which the datapath has a port.
package struct TunnelEnd: Hashable, Comparable, Sendable {
    var encapsulation: TunnelZone.Carrier
    var local: IPAddress

    package init(encapsulation: TunnelZone.Carrier, local: IPAddress) {
        (self.encapsulation, self.local) = (encapsulation, local)
    }

    package static func < (a: TunnelEnd, b: TunnelEnd) -> Bool {
        (a.encapsulation.rawValue, a.local) < (b.encapsulation.rawValue, b.local)
    }
}

/// A tunnel to another host. There is one in each zone that two hosts share.
struct TunnelPath: Hashable, Comparable, Sendable {
    var end: TunnelEnd
    var remote: IPAddress

    /// The path with the addresses that flows have.
    var inFlows: TunnelPath {
        TunnelPath(
            end: TunnelEnd(encapsulation: end.encapsulation, local: IPAddress(end.local.innerTunnelAddress)),
            remote: IPAddress(remote.innerTunnelAddress))
    }

    static func < (a: TunnelPath, b: TunnelPath) -> Bool { (a.end, a.remote) < (b.end, b.remote) }
}

/// Tunnels that packets avoid because probes found them broken. Shared by all threads.
package final class AvoidedPaths: Sendable {
    private let paths = Mutex<Set<TunnelPath>>([])
    /// Whether there are any. That is rare, so readers usually need no lock.
    private let isAny = Atomic<Bool>(false)

    package init() {}

    func set(_ avoided: Set<TunnelPath>) {
        paths.withLock {
            $0 = avoided
            isAny.store(!avoided.isEmpty, ordering: .releasing)
        }
    }

    func contains(_ path: TunnelPath) -> Bool {
        isAny.load(ordering: .acquiring) && paths.withLock { $0.contains(path) }
    }
}
