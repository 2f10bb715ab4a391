// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// SNAT ports for a client whose TCP connections outgrow a ``LentBlock``: 512 of its source ports map one to one to ports of an
/// external address.
///
/// Such a client reuses a source port while the server still has the last connection in TIME-WAIT. Conntrack would then free that
/// connection's external port for another source port, whose SYN the server rejects. With a loan, the mapping never changes.
///
/// A *group* has the even or the odd ports of an aligned *window* of 1,024, because Linux connects from even ports. Flows
/// translate by rewriting the bits of ``mask``, and the client's entry only filters replies.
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

        package var window: UInt16 { ports / PortLoan.windowSize }

        /// It has every second port of these.
        package var span: PortRange { PortRange(ports, ports + (PortLoan.windowSize - 2)) }

        /// The port blocks of its window.
        package var portBlocks: Range<UInt32> {
            PortBlock.blocks(of: PortRange(ports, ports | (PortLoan.windowSize - 1)))
        }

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
    static let windowSize: UInt16 = 1024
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
        guard offset < request.count else { return nil }
        let port = UInt16(target >> 2 & 0x3f) << 10 | UInt16(target >> 1 & 1)
        self.init(Group(router: request.zone, address: request.address(offset), port: port), for: request)
    }

    /// The loan as a ``TrackingLabel/target``: 24 bits for the address, the window, the parity, and a zero.
    package var target: UInt32 {
        Self.code(of: group.address) << 8 | UInt32(group.window) << 2 | UInt32(group.ports & 1) << 1
    }

    package var borrowerTag: Tag { .borrower(client, IPProtocol.tcp, rule: rule) }

    package func covers(_ clientPort: UInt16) -> Bool { clientPort & Self.mask == clientPorts }
    package func externalPort(of clientPort: UInt16) -> UInt16 { clientPort & ~Self.mask | group.ports }
    package func clientPort(of externalPort: UInt16) -> UInt16 { externalPort & ~Self.mask | clientPorts }

    /// Consecutive for the addresses of a range, and unrelated for those of other networks.
    private static func code(of address: IPAddress) -> UInt32 {
        let (high, low) = address.family == .ipv4 ? (0, address.high >> 32) : (address.high, address.low)
        let network = mix(high ^ 0xe703_7ed1_a0b4_28db, low >> 24 ^ 0x9e37_79b9_7f4a_7c15)
        return UInt32(truncatingIfNeeded: low &+ network) & addressMask
    }
}

extension TranslationTable {
    /// Chooses a group among this host's spare ports. Requests more of those if there is none.
    ///
    /// - Parameter isLent: whether a client or one of its connections still has a port block.
    package mutating func takeGroup(
        for request: SourceRequest, now: UInt64, isLent: (UInt32, TranslationPorts.Key) -> Bool
    ) -> PortLoan.Group? {
        let (address, lendable) = (lendingAddress(for: request), LentBlock.lendable(of: request.ports))
        let pool = ports.pool(request.zone, address)
        let spare = ports.takeSpareGroup(of: pool) {
            lendable.contains($0.portBlocks) && !request.hasRedirectedPort(in: $0.portBlocks)
        }
        let size = Int(PortLoan.windowSize)
        guard spare == nil,
            let window = chooseBlock(for: request, sizes: [size], leasing: [4 * size, size], isLent: isLent)
        else { return spare }
        let groups = [0, 1].map { PortLoan.Group(router: request.zone, address: address, port: window.firstPort + $0) }
        ports.noteLent(window.portBlocks, of: window.pool, now: now)
        ports.addSpareGroup(groups[1], to: pool)
        return groups[0]
    }
}

extension TrackingLabel {
    /// Whether it is a ``PortLoan/target``, whose window is never 0.
    package static func isLoan(target: UInt32) -> Bool { target & 1 == 0 && target & 0xfc != 0 }
}
