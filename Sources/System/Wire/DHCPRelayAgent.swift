// SPDX-License-Identifier: Apache-2.0

/// The changes that a relay agent makes to messages of BOOTP and DHCP (RFC 1542 section 4, RFC 3046) and of DHCPv6 (RFC 8415
/// section 19). It keeps no state, and passes on all bytes that it needn't change. It never traps, whatever the bytes.
package struct DHCPRelayAgent: Sendable {
    /// The sender of a request.
    package struct Sender: Sendable {
        var mac: MACAddress
        var address: IPAddress
        /// Name of its port, for the circuit or interface ID.
        var port: String
        /// Whether it may request addresses for other MACs than its own, as relays do.
        var mayActForOthers: Bool

        package init(mac: MACAddress, address: IPAddress, port: String, mayActForOthers: Bool) {
            (self.mac, self.address, self.port, self.mayActForOthers) = (mac, address, port, mayActForOthers)
        }
    }

    /// A server's reply on its way to the client.
    package struct Delivery: Sendable {
        package var payload: [UInt8]
        package var address: IPAddress
        package var port: UInt16
        /// `nil`: neighbor discovery has to find it.
        package var mac: MACAddress?
    }

    /// The reason why a message isn't relayed.
    package enum Refusal: String, Error {
        case malformed = "the message is malformed"
        case loop = "it has passed this relay before, or too many others"
        case forOthers = "a workload in a security group may request only its own lease"
        case forgedOption = "it has option 82, but no relay's address"
        case otherRelay = "it is meant for another relay"
    }

    /// The agent's address in the clients' network. Servers choose the network by it, and reply to it.
    package let address: IPAddress

    package init(address: IPAddress) { self.address = address }

    /// The UDP port of servers and relays.
    package static func port(_ family: AddressFamily) -> UInt16 {
        family == .ipv4 ? DHCPMessage.serverPort : DHCPv6Message.serverPort
    }

    /// Whether a UDP payload claims to be a server's reply to a relay.
    package static func isReply(_ payload: [UInt8], _ family: AddressFamily) -> Bool {
        payload.first == (family == .ipv4 ? BOOTP.reply : DHCPv6Relays.reply)
    }

    /// The UDP payload that servers get for a request.
    package func forward(_ request: [UInt8], from sender: Sender) throws(Refusal) -> [UInt8] {
        guard !sender.mac.isGroup, sender.mac != .zero else { throw .malformed }
        if let own = address.v4 { return try forward(request, sender, own) }
        guard let own = address.v6, let peer = sender.address.v6 else { throw .malformed }
        return try wrap(request, sender, own, peer)
    }

    /// The message for the client in a server's reply.
    package func deliver(_ reply: [UInt8]) throws(Refusal) -> Delivery {
        guard Self.isReply(reply, address.family) else { throw .malformed }
        if let own = address.v4 { return try deliver(reply, own) }
        return try unwrap(reply[...])
    }

    // MARK: - IPv4

    /// Values and offsets of the header (RFC 951 section 3).
    private enum BOOTP {
        static let request: UInt8 = 1
        static let reply: UInt8 = 2
        static let (hops, flags, ciaddr, yiaddr, giaddr, chaddr, cookie) = (3, 10, 12, 16, 24, 28, 236)
        /// RFC 1542 section 4.1.1.
        static let mostHops: UInt8 = 16
        /// Some clients and servers drop shorter messages (RFC 1542 section 2.1).
        static let shortest = 300
    }

    private func forward(_ request: [UInt8], _ sender: Sender, _ own: IPv4Address) throws(Refusal) -> [UInt8] {
        let client = try Self.client(of: request[...])
        let relay = request[...].word(BOOTP.giaddr)
        guard request[0] == BOOTP.request else { throw .malformed }
        guard request[BOOTP.hops] <= BOOTP.mostHops, relay != own.bits else { throw .loop }
        guard sender.mayActForOthers || relay == 0 && client == sender.mac else { throw .forOthers }
        var out = request
        out[BOOTP.hops] += 1
        // Only the first relay names itself and the circuit (RFC 3046 section 2.1.1).
        if relay != 0 { return out }
        out[BOOTP.giaddr..<BOOTP.giaddr + 4] = withUnsafeBytes(of: own.bits.bigEndian) { ArraySlice($0) }
        guard let options = try Self.options(of: request) else { return out }
        // Servers trust this option, so clients must not write it (section 2.1), not even into the header's fields for names.
        let code = DHCPMessage.Option.relay
        if options.contains(where: { $0.first == code }) || DHCPMessage(request)?.options[code] != nil {
            throw .forgedOption
        }
        let circuit = sender.port.utf8.prefix(253)
        let head: ArraySlice<UInt8> = [code, UInt8(circuit.count + 2), 1, UInt8(circuit.count)]
        return Self.message(out, with: options + [head, ArraySlice(circuit)])
    }

    private func deliver(_ reply: [UInt8], _ own: IPv4Address) throws(Refusal) -> Delivery {
        let header = reply[...]
        let client = try Self.client(of: header)
        guard header.word(BOOTP.giaddr) == own.bits else { throw .otherRelay }
        let options = try Self.options(of: reply)?.filter { $0.first != DHCPMessage.Option.relay }
        // The answer to an INFORM assigns no address. A client that is refused may have a wrong one (RFC 2131 section 4.3.2).
        let unicast = header.word(BOOTP.yiaddr) != 0 ? header.word(BOOTP.yiaddr) : header.word(BOOTP.ciaddr)
        let isBroadcast = reply[BOOTP.flags] & 0x80 != 0 || unicast == 0 || DHCPMessage(reply)?.kind == .nak
        return Delivery(
            payload: options.map { Self.message(reply, with: $0) } ?? reply,
            address: IPAddress(IPv4Address(bits: isBroadcast ? .max : unicast)), port: DHCPMessage.clientPort,
            mac: isBroadcast ? .broadcast : client)
    }

    /// Checks that a message has a whole header for Ethernet, and returns the client's MAC.
    private static func client(of message: ArraySlice<UInt8>) throws(Refusal) -> MACAddress {
        guard message.count >= DHCPMessage.fixed, message[1] == 1, message[2] == 6 else { throw .malformed }
        let mac = MACAddress(bits: UInt64(message.half(BOOTP.chaddr)) << 32 | UInt64(message.word(BOOTP.chaddr + 2)))
        guard !mac.isGroup, mac != .zero else { throw .malformed }
        return mac
    }

    /// The options in their order, each with its code and length; `nil`: a message of BOOTP has other data in their place.
    private static func options(of message: [UInt8]) throws(Refusal) -> [ArraySlice<UInt8>]? {
        guard message[...].word(BOOTP.cookie) == DHCPMessage.cookie else { return nil }
        var options: [ArraySlice<UInt8>] = []
        var left = message[DHCPMessage.fixed...]
        while let code = left.first, code != 255 {
            let length = code == 0 ? 1 : 2 + Int(left.dropFirst().first ?? 0)
            guard length <= left.count else { throw .malformed }
            options.append(left.prefix(length))
            left = left.dropFirst(length)
        }
        return options
    }

    private static func message(_ header: [UInt8], with options: [ArraySlice<UInt8>]) -> [UInt8] {
        var out = Array(header[..<DHCPMessage.fixed])
        out += options.joined()
        out.append(255)
        out += repeatElement(0, count: max(0, BOOTP.shortest - out.count))
        return out
    }

    // MARK: - IPv6

    private func wrap(_ request: [UInt8], _ sender: Sender, _ own: IPv6Address, _ peer: IPv6Address) throws(Refusal)
        -> [UInt8]
    {
        // Messages of unknown types are relayed, too (section 19).
        guard request.count >= 4, !Self.isReply(request, .ipv6), !peer.isUnspecified, !peer.isMulticast else {
            throw .malformed
        }
        let isRelayed = request[0] == DHCPv6Relays.forward
        if isRelayed, !sender.mayActForOthers { throw .forOthers }
        if isRelayed, Int(request[1]) + 1 >= DHCPv6Relays.limit { throw .loop }
        var out = [DHCPv6Relays.forward, isRelayed ? request[1] + 1 : 0]
        // A relay with a global address has named the client's link itself (section 19.1.2).
        out.append(isRelayed && !peer.isLinkLocal ? IPv6Address(high: 0, low: 0) : own)
        out.append(peer)
        out.append(option: DHCPv6Relays.Option.interface, Array(sender.port.utf8))
        if !isRelayed {
            // Servers need the MAC for their fixed addresses (RFC 6939). Its hardware type is Ethernet.
            var value: [UInt8] = [0, 1]
            value.append(mac: sender.mac)
            out.append(option: DHCPv6Relays.Option.linkLayerAddress, value)
        }
        out.append(option: DHCPv6Relays.Option.message, request)
        return out
    }

    private func unwrap(_ reply: ArraySlice<UInt8>) throws(Refusal) -> Delivery {
        var message: [UInt8] = []
        let isRead = DHCPv6Message.eachOption(reply.dropFirst(34)) { code, value in
            if code == DHCPv6Relays.Option.message { message = Array(value) }
            return true
        }
        guard isRead, message.count >= 4 else { throw .malformed }
        let (link, peer) = (reply.address(2), reply.address(18))
        guard !peer.isUnspecified, !peer.isMulticast else { throw .malformed }
        guard link.isUnspecified || IPAddress(link) == address else { throw .otherRelay }
        let port = Self.isReply(message, .ipv6) ? DHCPv6Message.serverPort : DHCPv6Message.clientPort
        return Delivery(payload: message, address: IPAddress(peer), port: port, mac: nil)
    }
}
