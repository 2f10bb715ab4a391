// SPDX-License-Identifier: Apache-2.0
import Linux
import Machines
import Netlink
import Synchronization
import Topology
import Wire

/// The veth pair of a container. Its names follow from the runtime's ids, so that every call finds it without a record.
package struct Veth: Sendable {
    /// The end that is bound to a port.
    package let name: String
    /// The other end, while it is on the host. Docker moves it into the container, and back when the container ends.
    package var spare: String { "sc" + name.dropFirst(2) }

    package init(for ids: String...) { name = "sv" + shortHash(ids.joined(separator: "/"), 13) }

    /// `nil` for interfaces of others.
    package init?(named name: String) {
        guard PortCollector.isContainerName(name) else { return nil }
        self.name = name
    }

    /// The pairs of containers that Docker is starting, and until when they count as present.
    private static let starting = Mutex<[String: ContinuousClock.Instant]>([:])

    /// Whether any interface leads to a machine, or is about to.
    package static func isPresent(_ interface: String) -> Bool {
        guard let veth = Veth(named: interface) else { return interfaceExists(interface) }
        return veth.isInContainer || starting.withLock { $0[interface].map { $0 > .now } ?? false }
    }

    package var isInContainer: Bool { interfaceExists(name) && !interfaceExists(spare) }

    /// Keeps the pair's port from looking left over for a minute, or until ``remove()``.
    package func expect() {
        Self.starting.withLock {
            $0 = $0.filter { $0.value > .now }
            $0[name] = .now + .seconds(60)
        }
    }

    /// Removes the pair, if it exists.
    package func remove() {
        try? RouteNetlink().remove(name)
        Self.starting.withLock { $0[name] = nil }
    }
}
