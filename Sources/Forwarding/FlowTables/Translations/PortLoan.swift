// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// SNAT without a decision for each connection: 512 TCP source ports of a busy client map one to one to ports of an external address.
///
/// Such a *group* has the even or the odd ports of an aligned *window* of 1,024, because Linux connects from even ports. Flows
/// translate by rewriting the bits of ``mask``. The client's own stack keeps the tuples unique, and honors TIME-WAIT.
package struct PortLoan: Sendable, Hashable {
    /// An external address of a router, and a group of its ports.
    package struct Group: Sendable, Hashable {
        package var router: Tag
        package var address: IPAddress
        package var ports: UInt16

        package init(router: Tag, address: IPAddress, port: UInt16) {
            self.router = router
            self.address = address
            ports = port & PortLoan.mask
        }

        package var window: UInt16 { PortLoan.window(of: ports) }

        /// The tag of verdicts that depend on the group's borrower.
        package var tag: Tag {
            let hash = mix(address.high ^ 0x10a2_0000_0000_004f, address.low ^ 0x9e37_79b9_7f4a_7c15)
            return Tag(bits: mix(hash ^ UInt64(ports), router.bits))
        }
    }

    package var group: Group
    package var client: IPAddress
    package var clientPorts: UInt16
    /// Tells apart the rules that give one client different addresses.
    package var rule: UInt64

    /// The bits of a port that name its group.
    package static let mask: UInt16 = 0xfc01
    package static let windowSize = 1024
    private static let addressMask: UInt32 = 0xff_ffff

    package init(_ group: Group, client: IPAddress, clientPorts: UInt16, rule: UInt64) {
        self.group = group
        self.client = client
        self.clientPorts = clientPorts & Self.mask
        self.rule = rule
    }

    package init(_ group: Group, for request: SourceRequest) {
        self.init(group, client: request.tuple.source, clientPorts: request.tuple.sourcePort, rule: request.rule)
    }

    /// The loan that an entry began with; `nil` if the rule no longer has its address.
    package init?(target: UInt32, for request: SourceRequest) {
        let offset = Int((target >> 8 &- Self.code(of: request.first)) & Self.addressMask)
        guard target & 1 == 0, offset < request.count else { return nil }
        let port = UInt16(target >> 2 & 0x3f) << 10 | UInt16(target >> 1 & 1)
        self.init(Group(router: request.zone, address: request.address(offset), port: port), for: request)
    }

    /// The loan as a ``TrackingLabel/target``: 24 bits for the address, the window, the parity, and a zero.
    package var target: UInt32 {
        Self.code(of: group.address) << 8 | UInt32(group.window) << 2 | UInt32(group.ports & 1) << 1
    }

    /// The tag of verdicts that depend on whether the client has this loan.
    package var borrowerTag: Tag { Self.borrowerTag(client, clientPorts, rule: rule) }

    package func externalPort(of clientPort: UInt16) -> UInt16 { clientPort & ~Self.mask | group.ports }
    package func clientPort(of externalPort: UInt16) -> UInt16 { externalPort & ~Self.mask | clientPorts }

    package static func window(of port: UInt16) -> UInt16 { port / UInt16(windowSize) }

    package static func blocks(ofWindow window: UInt16) -> Range<UInt32> {
        let count = UInt32(windowSize / PortBlock.size)
        return UInt32(window) * count..<(UInt32(window) + 1) * count
    }

    /// The windows in the upper half of a rule's ports. The lower half always remains for other clients.
    package static func windows(in ports: PortRange) -> Range<UInt16> {
        let (middle, end) = ((Int(ports.first) + Int(ports.last)) / 2, Int(ports.last) + 1)
        let first = max(1, (middle + windowSize - 1) / windowSize)
        return UInt16(first)..<UInt16(max(first, end / windowSize))
    }

    /// Whether a window leaves the lower halves of all rules' ports alone.
    package static func spares(_ ranges: [PortRange], window: UInt16) -> Bool {
        ranges.allSatisfy {
            windows(in: $0).contains(window) || !PortBlock.blocks(of: $0).overlaps(blocks(ofWindow: window))
        }
    }

    fileprivate static func borrowerTag(_ client: IPAddress, _ port: UInt16, rule: UInt64) -> Tag {
        let hash = mix(client.high ^ 0xb022_0000_0000_0053, client.low ^ 0x9e37_79b9_7f4a_7c15)
        return Tag(bits: mix(hash ^ UInt64(port & mask), rule))
    }

    /// Consecutive for the addresses of a range, and unrelated for those of other networks.
    private static func code(of address: IPAddress) -> UInt32 {
        let (high, low) = address.family == .ipv4 ? (0, address.high >> 32) : (address.high, address.low)
        let network = mix(high ^ 0xe703_7ed1_a0b4_28db, low >> 24 ^ 0x9e37_79b9_7f4a_7c15)
        return UInt32(truncatingIfNeeded: low &+ network) & addressMask
    }
}

extension SourceRequest {
    /// See ``PortLoan/borrowerTag``.
    package var borrowerTag: Tag { PortLoan.borrowerTag(tuple.source, tuple.sourcePort, rule: rule) }

    fileprivate var rule: UInt64 {
        let addresses = mix(first.high ^ 0xe703_7ed1_a0b4_28db, first.low ^ 0x9e37_79b9_7f4a_7c15)
        return mix(addresses ^ UInt64(count) << 32 ^ UInt64(ports.first) << 16 ^ UInt64(ports.last), zone.bits)
    }
}

extension TranslationTable {
    /// Chooses a group for a busy client, among this host's windows. Requests more windows before they run out.
    ///
    /// - Parameter isTaken: whether a loan or a connection in a datapath has a group.
    package mutating func chooseLoan(for request: SourceRequest, isTaken: (PortLoan.Group) -> Bool) -> PortLoan? {
        let address = request.address(firstAddress(for: request) % request.count)
        let (pool, windows) = (ports.pool(request.zone, address), PortLoan.windows(in: request.ports))
        let free = ports.unusedWindows(of: pool, in: windows).flatMap { window in
            [0, 1].map {
                PortLoan.Group(router: request.zone, address: address, port: window * UInt16(PortLoan.windowSize) + $0)
            }
        }.filter { !isTaken($0) }
        if free.count <= TranslationPorts.windowsAtOnce { ports.wantWindows(pool, among: windows) }
        guard let group = free.first, !hasUnansweredConnection(near: request) else { return nil }
        return PortLoan(group, for: request)
    }

    /// With a loan, the repeated SYN of such a connection would get another external port than the first.
    private func hasUnansweredConnection(near request: SourceRequest) -> Bool {
        var tuple = request.tuple
        return stride(from: 0, to: UInt16(PortLoan.windowSize), by: 2).contains { offset in
            tuple.sourcePort = request.tuple.sourcePort & PortLoan.mask | offset
            guard let record = mappings.place(of: tuple, zone: request.zone).map({ records[$0].pointee }) else {
                return false
            }
            return !record.isReserved && !record.life.isAnswered && !record.life.isFinished
        }
    }
}

extension TrackingLabel {
    /// Whether ``target`` is a ``PortLoan/target``. Those of DNAT are odd.
    package var hasLentPort: Bool { isClient && target != 0 && target & 1 == 0 }
}
