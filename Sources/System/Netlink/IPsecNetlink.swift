// SPDX-License-Identifier: Apache-2.0
import CNetlink
import Glibc
import Linux
import Wire

/// The kernel's IPsec states and policies of one interface ID (ip-xfrm(8)): ESP in UDP, in tunnel mode, around VXLAN.
/// Those of other programs are neither listed nor changed.
package struct IPsecNetlink: Sendable {
    /// Source and destination of packets.
    package struct Ends: Hashable, Sendable {
        package var source: IPAddress
        package var destination: IPAddress

        package init(from source: IPAddress, to destination: IPAddress) {
            self.source = source
            self.destination = destination
        }
    }

    /// A key in the kernel, without its secret.
    package struct State: Sendable {
        package var spi: UInt32
        package var isOutbound: Bool
        package var outer: Ends
        /// The kernel drops packets that have other addresses inside.
        package var inner: Ends
        package var packets: UInt64 = 0
        /// Seconds since the Unix epoch, by the kernel's clock.
        package var added: UInt64 = 0

        package init(spi: UInt32, isOutbound: Bool, outer: Ends, inner: Ends) {
            self.spi = spi
            self.isOutbound = isOutbound
            self.outer = outer
            self.inner = inner
        }
    }

    /// The packets that a policy is for.
    package enum Policy: Hashable, Sendable {
        /// All that any state has decrypted.
        case inbound
        case outbound(Ends)
    }

    private let socket: NetlinkSocket
    private let interfaceID: UInt32

    /// `UDP_ENCAP_ESPINUDP`.
    private static let inUDP: UInt16 = 2
    private static let mappingNewsSeconds: UInt32 = 3600

    package init(interfaceID: UInt32) throws {
        socket = try NetlinkSocket(protocol: NETLINK_XFRM)
        self.interfaceID = interfaceID
    }

    // MARK: - States

    package func add(_ state: State, algorithm: String, key: [UInt8], ports: (source: UInt16, destination: UInt16))
        throws
    {
        var info = xfrm_usersa_info()
        info.sel = Self.selector(state.inner)
        info.id = xfrm_id(daddr: .init(state.outer.destination), spi: state.spi.bigEndian, proto: UInt8(IPPROTO_ESP))
        info.saddr = .init(state.outer.source)
        info.family = state.outer.family
        info.lft = .unlimited
        // A policy picks its outbound state by this number.
        info.reqid = state.isOutbound ? state.spi : 0
        info.mode = UInt8(XFRM_MODE_TUNNEL)
        info.flags = UInt8(XFRM_STATE_ESN)
        var message = message(XFRM_MSG_NEWSA, info)
        // xfrm_algo_aead: the name, bits of key and tag, the key.
        let name = Array(algorithm.utf8) + [UInt8](repeating: 0, count: 64 - algorithm.utf8.count)
        message.attribute(
            XFRMA_ALG_AEAD.number, bytes: name + Self.bytes([UInt32(8 * key.count), UInt32(8 * ESP.tagLength)]) + key)
        // xfrm_replay_state_esn: words of the window, four halves of sequence numbers, bits of the window.
        let window = UInt32(ReplayWindow.size)
        message.attribute(XFRMA_REPLAY_ESN_VAL.number, bytes: Self.bytes([window / 32, 0, 0, 0, 0, window]))
        var encapsulation = xfrm_encap_tmpl()
        encapsulation.encap_type = Self.inUDP
        encapsulation.encap_sport = ports.source.bigEndian
        encapsulation.encap_dport = ports.destination.bigEndian
        message.attribute(XFRMA_ENCAP.number, bytes: Self.bytes([encapsulation]))
        // The kernel would announce each packet whose source a NAT has changed.
        if !state.isOutbound { message.attribute(XFRMA_MTIMER_THRESH.number, Self.mappingNewsSeconds) }
        try socket.request(&message, "install an ESP key in the kernel")
    }

    package func remove(_ state: State) throws {
        let id = xfrm_usersa_id(
            daddr: .init(state.outer.destination), spi: state.spi.bigEndian, family: state.outer.family,
            proto: UInt8(IPPROTO_ESP))
        try delete(message(XFRM_MSG_DELSA, id), "remove a key from the kernel")
    }

    package func states() throws -> [State] {
        try socket.list(NetlinkMessage(type: UInt16(XFRM_MSG_GETSA)), "list the kernel's keys") { reader in
            // Without an SPI it is the kernel's note that it lacks a key.
            guard let info = own(xfrm_usersa_info.self, in: reader), info.id.spi != 0 else { return nil }
            var state = State(
                spi: UInt32(bigEndian: info.id.spi), isOutbound: info.reqid != 0,
                outer: Ends(from: info.saddr.value(info.family), to: info.id.daddr.value(info.family)),
                inner: info.sel.ends)
            state.packets = info.curlft.packets
            state.added = info.curlft.add_time
            return state
        }
    }

    // MARK: - Policies

    /// Has the packets of an outbound state's tunnel use that state. The change is atomic.
    package func send(by state: State) throws {
        var template = xfrm_user_tmpl()
        template.id.daddr = .init(state.outer.destination)
        template.saddr = .init(state.outer.source)
        template.family = state.outer.family
        template.reqid = state.spi
        try set(.outbound(state.inner), template)
    }

    /// Makes the inbound policy.
    package func acceptDecrypted() throws { try set(.inbound, xfrm_user_tmpl()) }

    package func remove(_ policy: Policy) throws {
        let id = xfrm_userpolicy_id(sel: Self.selector(policy), index: 0, dir: policy.direction)
        try delete(message(XFRM_MSG_DELPOLICY, id), "remove an IPsec policy")
    }

    /// The policies, outbound ones with the SPI of their state.
    package func policies() throws -> [Policy: UInt32] {
        let list = try socket.list(NetlinkMessage(type: UInt16(XFRM_MSG_GETPOLICY)), "list IPsec policies") {
            reader -> (Policy, UInt32)? in
            guard let info = own(xfrm_userpolicy_info.self, in: reader) else { return nil }
            var spi: UInt32 = 0
            reader.forEachAttribute(from: MemoryLayout<xfrm_userpolicy_info>.size) { type, value in
                guard type == XFRMA_TMPL.number, value.count >= MemoryLayout<xfrm_user_tmpl>.size else { return }
                spi = value.loadUnaligned(as: xfrm_user_tmpl.self).reqid
            }
            return (info.dir == Policy.inbound.direction ? .inbound : .outbound(info.sel.ends), spi)
        }
        return Dictionary(list) { first, _ in first }
    }

    private func set(_ policy: Policy, _ addresses: xfrm_user_tmpl) throws {
        var info = xfrm_userpolicy_info()
        info.sel = Self.selector(policy)
        info.lft = .unlimited
        info.dir = policy.direction
        var template = addresses
        template.id.proto = UInt8(IPPROTO_ESP)
        template.mode = UInt8(XFRM_MODE_TUNNEL)
        template.aalgos = .max
        template.ealgos = .max
        template.calgos = .max
        var message = message(XFRM_MSG_UPDPOLICY, info)
        message.attribute(XFRMA_TMPL.number, bytes: Self.bytes([template]))
        try socket.request(&message, "set an IPsec policy")
    }

    // MARK: - Messages

    private func message(_ type: Int, _ header: some Any) -> NetlinkMessage {
        var message = NetlinkMessage(type: UInt16(type))
        message.append(bytes: Self.bytes([header]))
        message.attribute(XFRMA_IF_ID.number, interfaceID)
        return message
    }

    private func delete(_ request: NetlinkMessage, _ action: String) throws {
        var request = request
        do { try socket.request(&request, action) } catch let error as SystemError
            where [ESRCH, ENOENT].contains(error.code)
        {}
    }

    /// The header of a listed state or policy; `nil` if it has another interface ID.
    private func own<Header>(_: Header.Type, in reader: NetlinkReader) -> Header? {
        var isOwn = false
        reader.forEachAttribute(from: MemoryLayout<Header>.size) { type, value in
            if type == XFRMA_IF_ID.number { isOwn = value.number() == interfaceID }
        }
        return isOwn ? reader.payload.loadUnaligned(as: Header.self) : nil
    }

    private static func selector(_ ends: Ends) -> xfrm_selector {
        var selector = xfrm_selector()
        selector.family = UInt16(AF_INET)
        selector.saddr = .init(ends.source)
        selector.daddr = .init(ends.destination)
        selector.prefixlen_s = 32
        selector.prefixlen_d = 32
        return selector
    }

    private static func selector(_ policy: Policy) -> xfrm_selector {
        var selector = if case .outbound(let ends) = policy { selector(ends) } else { xfrm_selector() }
        selector.family = UInt16(AF_INET)
        selector.proto = IPProtocol.udp
        selector.dport = VXLAN.port.bigEndian
        selector.dport_mask = .max
        return selector
    }

    /// For structures of C. Those with a union of addresses don't count as `BitwiseCopyable`.
    private static func bytes(_ values: [some Any]) -> [UInt8] { values.withUnsafeBytes { Array($0) } }
}

extension IPsecNetlink.Ends {
    fileprivate var family: UInt16 { UInt16(destination.family == .ipv4 ? AF_INET : AF_INET6) }
}

extension IPsecNetlink.Policy {
    fileprivate var direction: UInt8 { UInt8(self == .inbound ? XFRM_POLICY_IN : XFRM_POLICY_OUT) }
}

extension xfrm_attr_type_t {
    fileprivate var number: UInt16 { UInt16(rawValue) }
}

extension xfrm_selector {
    fileprivate var ends: IPsecNetlink.Ends { .init(from: saddr.value(family), to: daddr.value(family)) }
}

extension xfrm_lifetime_cfg {
    fileprivate static var unlimited: Self {
        var limits = Self()
        limits.soft_byte_limit = .max
        limits.hard_byte_limit = .max
        limits.soft_packet_limit = .max
        limits.hard_packet_limit = .max
        return limits
    }
}

extension xfrm_address_t {
    fileprivate init(_ address: IPAddress) {
        self.init()
        withUnsafeMutableBytes(of: &self) { $0.copyBytes(from: address.bytes) }
    }

    fileprivate func value(_ family: UInt16) -> IPAddress {
        if family == AF_INET { return IPAddress(IPv4Address(bits: UInt32(bigEndian: a4))) }
        let (high, low) = withUnsafeBytes(of: self) { $0.loadUnaligned(as: (UInt64, UInt64).self) }
        return IPAddress(high: UInt64(bigEndian: high), low: UInt64(bigEndian: low), family: .ipv6)
    }
}
