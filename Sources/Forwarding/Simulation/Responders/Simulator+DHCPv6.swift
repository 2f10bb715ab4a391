// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Topology
import Wire

/// DHCPv6 (RFC 8415), answered on the host where the machine is.
extension Simulator {
    /// Client of a request, with its networks.
    private struct ClientV6 {
        var message: DHCPv6Message
        /// The relays that forwarded the message; `nil` for a client on the bridge.
        var relays: DHCPv6Relays?
        /// `nil` if the relays don't know it.
        var mac: MACAddress?
        var program: DHCPv6Program
        /// The networks of the client's link.
        var networks: [DHCPv6Program.Network]
        var index: Int32
        /// The client's port, or that of the relay on the bridge.
        var port: InPlace<PortRecord>
        /// Hash that identifies the client.
        var identity: UInt64
    }

    /// Result for one association.
    private enum Grant {
        case given(IPAddress, UInt32)
        case refused(DHCPv6Message.Status)
    }

    /// Answers a DHCPv6 request, ahead of all filters but the guard. Returns true if the frame ends here.
    mutating func answerDHCPv6(
        _ program: DHCPv6Program, _ index: Int32, _ port: InPlace<PortRecord>, _ packet: borrowing SimulatedPacket
    ) -> Bool {
        verdict.mask.include(.etherDestination)
        let isOfRelay = key.etherDestination == .multicast(for: DHCPv6Message.siteServers)
        guard isOfRelay || key.etherDestination == .multicast(for: DHCPv6Message.servers) else { return false }
        guard isDatagram(to: DHCPv6Message.serverPort) else { return false }
        let bytes = dhcpPayload(packet)
        // Clients send from a link-local address.
        guard !bytes.isEmpty, let source = key.ipSource.v6,
            !source.isUnspecified, !source.isMulticast, !key.etherSource.isGroup, key.etherSource != .zero
        else {
            drop(.malformed, at: index)
            return true
        }
        let relays = DHCPv6Relays(bytes)
        let link = relays?.link.map { IPAddress($0) }
        let networks = program.networks.filter { network in link.map(network.subnet.subnet.contains) ?? true }
        // Let the packet pass: another server may have the relay's network.
        if networks.isEmpty || isOfRelay && relays == nil { return false }
        // Machines in security groups are no relays: they would get addresses of others.
        if relays != nil, port.sentChain >= 0 {
            drop(.spoofedMAC, at: index)
            return true
        }
        guard let message = DHCPv6Message(relays?.message ?? bytes) else {
            if isTracing { note("dhcp6", Int(index), "not a client message") }
            drop(.malformed, at: index)
            return true
        }
        let mac = relays.map(\.clientMAC) ?? key.etherSource
        var identity = Lease.identity(of: mac ?? .zero, .ipv6)
        if port.sentChain >= 0 {
            // In security groups, only MAC and port identify a machine. With other identifiers it could lease several addresses.
            identity = Lease.identity(of: mac ?? .zero, .ipv6, at: port.tag)
        } else if let name = message.options[DHCPv6Message.Option.client] {
            identity = 0x9e37_79b9_7f4a_7c15
            for byte in name { identity = mix(identity ^ UInt64(byte) &+ 1, 0xe703_7ed1_a0b4_28db) }
        }
        serve(
            ClientV6(
                message: message, relays: relays, mac: mac, program: program, networks: networks, index: index,
                port: port, identity: identity))
        return true
    }

    private mutating func serve(_ client: ClientV6) {
        typealias Option = DHCPv6Message.Option
        let message = client.message
        let server = message.options[Option.server]
        // The kind of message decides whether it has to name this server (section 16).
        let isMeant: Bool
        switch message.kind {
        case .solicit, .confirm, .rebind: isMeant = server == nil
        case .request, .renew, .release, .decline: isMeant = server == client.program.identifier
        case .informationRequest: isMeant = server == nil || server == client.program.identifier
        case .advertise, .reply, .reconfigure: return drop(.malformed, at: client.index)
        }
        if message.kind != .informationRequest, message.options[Option.client]?.isEmpty ?? true {
            return drop(.malformed, at: client.index)
        }
        guard isMeant else {
            if isTracing { note("dhcp6", Int(client.index), "\(message.kind) for another server") }
            return
        }
        switch message.kind {
        case .solicit:
            // Rapid commit: two messages are enough if the client supports it.
            let isRapid = message.options[Option.rapidCommit] != nil
            let grants = grants(client)
            if isRapid { commit(grants, client) }
            reply(isRapid ? .reply : .advertise, grants, client, isRapid: isRapid)
        case .request, .renew, .rebind:
            let grants = grants(client)
            commit(grants, client)
            reply(.reply, grants, client)
        case .confirm:
            let addresses = message.associations.flatMap(\.addresses).map { IPAddress($0.address) }
            if addresses.isEmpty { return drop(.malformed, at: client.index) }
            let isHere = addresses.allSatisfy { one in
                client.networks.contains { $0.subnet.subnet.contains(one) }
            }
            reply(.reply, status: isHere ? .success : .notOnLink, client)
        case .release, .decline:
            for (place, one) in message.associations.enumerated() {
                for (address, _) in one.addresses.map({ (IPAddress($0.address), $0.seconds) }) {
                    guard let network = client.networks.first(where: { $0.subnet.subnet.contains(address) }),
                        case let lease = leaseClient(network, one, place, client), hasLease(address, lease)
                    else { continue }
                    if message.kind == .release { giveBack(address, lease) } else { decline(address, lease) }
                }
            }
            reply(.reply, status: .success, client)
        case .informationRequest: reply(.reply, [], client)
        case .advertise, .reply, .reconfigure: break
        }
    }

    // MARK: - Addresses

    private mutating func leaseClient(
        _ network: DHCPv6Program.Network, _ one: DHCPv6Message.Association, _ place: Int, _ client: ClientV6
    ) -> LeaseClient {
        var identity = client.identity
        if client.port.sentChain < 0 { identity = mix(identity ^ UInt64(one.id), 0xd6e8_feb8_6659_fd93) }
        // The machine's own address in the topology is for its first association only.
        var own: IPAddress?
        if place == 0 {
            own = client.mac.flatMap { network.hosts[$0]?.address }
            if own == nil, client.relays == nil, client.port.mac == client.mac || client.port.macSource == .awaited {
                own = fabric.addresses(of: client.port.record).map(\.address)
                    .first { network.subnet.subnet.contains($0) }
            }
        }
        return LeaseClient(
            identity: identity | 1, port: client.port.record, pool: network.pool, own: own,
            seconds: network.subnet.lease)
    }

    /// Chooses an address for each association. After the first one without an address the ranges aren't searched again.
    private mutating func grants(_ client: ClientV6) -> [Grant] {
        var isOver = false
        return client.message.associations.enumerated().map { place, one in
            if isOver { return .refused(.noAddresses) }
            let found = grant(one, place, client)
            if case .refused = found { isOver = true }
            return found
        }
    }

    private mutating func grant(_ one: DHCPv6Message.Association, _ place: Int, _ client: ClientV6) -> Grant {
        let networks = client.networks.filter { !$0.subnet.isStateless }
        let asked = one.addresses.map { IPAddress($0.address) }
        // In security groups, a port has one machine with one address.
        if client.port.sentChain >= 0, place > 0 { return .refused(.noAddresses) }
        // Prefer a network where the topology gives the client an address, then one where it has a lease, then the first with a
        // free address.
        let leases = networks.map { leaseClient($0, one, place, client) }
        if let lease = leases.first(where: { $0.own != nil }), let own = lease.own { return .given(own, lease.seconds) }
        for lease in leases {
            if let held = held(lease) { return .given(held, lease.seconds) }
        }
        for lease in leases {
            if client.message.kind != .solicit, let known = asked.first(where: { mayHave($0, lease) }) {
                return .given(known, lease.seconds)
            }
        }
        for lease in leases {
            if let found = find(lease, asked: asked.first, client.program.share) { return .given(found, lease.seconds) }
        }
        return .refused(.noAddresses)
    }

    private mutating func commit(_ grants: [Grant], _ client: ClientV6) {
        for (place, grant) in grants.enumerated() {
            guard case .given(let address, _) = grant,
                let network = client.networks.first(where: { $0.subnet.subnet.contains(address) })
            else { continue }
            take(address, leaseClient(network, client.message.associations[place], place, client))
        }
    }

    // MARK: - Answers

    private mutating func reply(
        _ kind: DHCPv6Message.Kind, _ grants: [Grant], _ client: ClientV6, isRapid: Bool = false
    ) {
        typealias Option = DHCPv6Message.Option
        var answer = DHCPv6Message(kind, transaction: client.message.transaction)
        let networks = client.networks
        var network = networks.first
        var words: [String] = []
        for (one, grant) in zip(client.message.associations, grants) {
            var association = DHCPv6Message.Association(id: one.id)
            switch grant {
            case .given(let address, let seconds):
                if let own = address.v6 { association.addresses.append((own, seconds)) }
                network = networks.first { $0.subnet.subnet.contains(address) } ?? network
                words.append("\(address)")
                // Old addresses get a lifetime of 0, so that the client gives them up (section 18.3.4).
                if client.message.kind == .renew || client.message.kind == .rebind || client.message.kind == .request {
                    for (old, _) in one.addresses where IPAddress(old) != address {
                        association.addresses.append((old, 0))
                    }
                }
            case .refused(let status):
                association.status = status
                words.append("no address")
            }
            answer.associations.append(association)
        }
        answer.delegations = client.message.delegations
        if let network {
            answer.options = network.options
            answer.options[Option.vendorClass] =
                network.options[Option.vendorClass]
                ?? NetworkBoot.vendorClassV6(for: client.message.options[Option.vendorClass], network.subnet)
        }
        if isRapid { answer.options[Option.rapidCommit] = [] }
        if client.message.kind == .informationRequest {
            var refresh: [UInt8] = []
            refresh.append(network: DHCPv6Program.refresh)
            answer.options[Option.refresh] = refresh
        }
        send(answer, network, words.joined(separator: ", "), client)
    }

    private mutating func reply(_ kind: DHCPv6Message.Kind, status: DHCPv6Message.Status, _ client: ClientV6) {
        var answer = DHCPv6Message(kind, transaction: client.message.transaction)
        answer.options[DHCPv6Message.Option.status] = DHCPv6Message.status(status)
        send(answer, client.networks.first, "\(status)", client)
    }

    private mutating func send(
        _ message: DHCPv6Message, _ network: DHCPv6Program.Network?, _ words: String, _ client: ClientV6
    ) {
        typealias Option = DHCPv6Message.Option
        guard let network else { return }
        var answer = message
        answer.options[Option.server] = client.program.identifier
        answer.options[Option.client] = client.message.options[Option.client]
        let source = IPv6Address.linkLocal(for: network.serverMAC)
        if isTracing {
            let who = client.relays.map { "\($0.client)" } ?? "\(key.etherSource)"
            note(
                "dhcp6", Int(client.index),
                "\(client.message.kind) by \(who): \(message.kind)\(words.isEmpty ? "" : " ")\(words), from \(source)"
            )
        }
        self.answer(
            Frame.udp(
                etherSource: network.serverMAC, etherDestination: key.etherSource, source: IPAddress(source),
                destination: key.ipSource, sourcePort: DHCPv6Message.serverPort,
                destinationPort: client.relays == nil ? DHCPv6Message.clientPort : DHCPv6Message.serverPort,
                data: client.relays?.encoded(answer.encoded()) ?? answer.encoded()),
            from: client.index, isFromBridge: true)
    }
}
