// SPDX-License-Identifier: Apache-2.0
import Wire

/// Result of the health checks of a pool member. A few checks in a row have to agree before it changes.
package struct MemberHealth: Sendable, Hashable {
    /// Finding of the last check that counted.
    package enum Finding: UInt8, Sendable {
        /// The member answered as expected.
        case answered = 1
        /// The connection was reset, or the port is unreachable.
        case refused = 2
        /// The member didn't answer in time.
        case silent = 3
        /// There is no route to the member, or no machine has its address.
        case unreachable = 4
        /// The member answered an HTTP request with an unexpected status: ``MemberHealth/detail``.
        case status = 5
        /// The answer isn't HTTP.
        case noHTTP = 6
        /// The TLS handshake failed.
        case noTLS = 7
        /// The member closed the connection before it answered.
        case closed = 8
        /// The member's interface is gone or has no carrier.
        case down = 9
    }

    /// Whether the member gets new connections.
    package var isUp: Bool
    package var finding: Finding
    /// The HTTP status of its answer; 0: none.
    package var detail: UInt16
    /// Time of the last change, milliseconds since 1970.
    package var since: UInt64

    package init(isUp: Bool, _ finding: Finding, detail: UInt16 = 0, since: UInt64) {
        (self.isUp, self.finding, self.detail, self.since) = (isUp, finding, detail, since)
    }

    package var reason: String {
        switch finding {
        case .answered: detail == 0 ? "responded" : "responded with status \(detail)"
        case .refused: "connection refused"
        case .silent: "timed out"
        case .unreachable: "unreachable"
        case .status: "responded with status \(detail)"
        case .noHTTP: "the response isn't HTTP"
        case .noTLS: "TLS failed"
        case .closed: "closed the connection"
        case .down: "its interface is down"
        }
    }
}

extension Tag {
    /// Health of the service behind a port, as the port's host sees it.
    package static func service(at port: Tag) -> Tag { health(of: Tag.serviceMember, pool: port) }

    /// Health of a pool's member, as seen from a router.
    package static func health(of member: UInt64, pool: Tag) -> Tag {
        Tag(bits: mix(pool.bits, member ^ 0x4ea1_7400_0000_0023))
    }

    /// Health rows that aren't about pool members. A port can have all of them, and the enum keeps their numbers distinct.
    /// The numbers are sent to other nodes, so they must not change.
    private enum ReservedMember: UInt64 {
        case service = 0x5e71_1ce0_0000_0001
        case yield = 0x5e71_1ce0_0000_0002
        case tracker = 0x5e71_1ce0_0000_0003
        case mtu = 0x5e71_1ce0_0000_0004
    }

    /// Member that stands for the connection table of a host or port. It is down while the table takes no new entries.
    package static var trackerMember: UInt64 { ReservedMember.tracker.rawValue }

    /// Member whose `detail` is the MTU of a port's interface. The port is the pool.
    package static var mtuMember: UInt64 { ReservedMember.mtu.rawValue }
    /// Changes with the MTU report of any port.
    package static var mtuReports: Tag { Tag(bits: mtuMember) }

    /// Member that stands for the service behind a port, where the health of pool members is stored.
    package static var serviceMember: UInt64 { ReservedMember.service.rawValue }

    /// Member whose health is "down" while a port of a segment yields. The port is the pool, as for `serviceMember`.
    package static var yieldMember: UInt64 { ReservedMember.yield.rawValue }
}
