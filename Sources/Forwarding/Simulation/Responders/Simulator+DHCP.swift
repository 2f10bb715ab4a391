// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Topology
import Wire

/// DHCP (RFC 2131), answered on the host where the machine is. The bridge is authoritative: it refuses addresses that a machine may
/// not have, and ignores only clients that chose another server.
extension Simulator {
    /// Client of a request, with its network.
    private struct Client {
        var message: DHCPMessage
        var lease: LeaseClient
        var network: DHCPProgram.Network
        /// Host name that the client gets.
        var name: String?
    }

    /// Answers a DHCP request, ahead of all filters but the guard. Returns true if the frame ends here.
    mutating func answerDHCP(
        _ program: DHCPProgram, _ index: Int32, _ port: InPlace<PortRecord>, _ packet: borrowing SimulatedPacket
    ) -> Bool {
        guard isForServer(program), isDatagram(to: DHCPMessage.serverPort) else { return false }
        guard let message = DHCPMessage(dhcpPayload(packet)), message.isRequest else {
            if isTracing { note("dhcp", Int(index), "not a client message") }
            drop(.malformed, at: index)
            return true
        }
        // A machine requests, releases and declines for itself only. Relays act for others, so machines in security groups can't be
        // relays.
        let isOwn =
            message.mac == key.etherSource && !message.mac.isGroup && message.mac != .zero
            && (message.relay.bits == 0 || port.sentChain < 0)
        // A client behind a relay renews its lease directly. Its packets arrive through a router.
        let isBeyond =
            message.relay.bits != 0 || message.clientAddress.bits != 0 && key.ipDestination.high >> 32 != 0xffff_ffff
        guard isOwn || isBeyond && port.sentChain < 0 else {
            drop(.spoofedMAC, at: index)
            return true
        }
        serve(message, program, index, port)
        return true
    }

    /// Whether a packet is a broadcast, or for a server's address.
    private mutating func isForServer(_ program: DHCPProgram) -> Bool {
        verdict.mask.include(.etherDestination)
        if key.etherDestination == .broadcast {
            verdict.mask.includeDestination(prefix: 32)
            return key.ipDestination.high >> 32 == 0xffff_ffff
        }
        for network in program.networks where network.serverMAC == key.etherDestination {
            let bits = key.ipDestination.commonPrefix(IPAddress(network.server)) + 1
            verdict.mask.includeDestination(prefix: rounded(min(32, bits), 32))
            if bits > 32 { return true }
        }
        return false
    }

    private mutating func serve(
        _ message: DHCPMessage, _ program: DHCPProgram, _ index: Int32, _ port: InPlace<PortRecord>
    ) {
        guard let client = client(message, program, port) else {
            if isTracing { note("dhcp", Int(index), "\(message.kind) by \(message.mac): no network for this client") }
            return drop(.noLease, at: index)
        }
        let asked = message.address(DHCPMessage.Option.requestedAddress)
        switch message.kind {
        case .discover:
            guard let found = find(client.lease, asked: asked.map { IPAddress($0) }, program.share)?.v4 else {
                if isTracing {
                    let reason =
                        client.lease.pool.count == 0
                        ? "the port has no address, and dhcp has no range"
                        : "no free address in \(client.network.subnet.subnet)"
                    note("dhcp", Int(index), "no offer for \(message.mac): \(reason)")
                }
                return drop(.noLease, at: index)
            }
            if probes(found, for: client.lease, from: client.network.serverMAC, index) { return }
            reply(.offer, to: client, found, index)
        case .request:
            if let server = message.address(DHCPMessage.Option.server), server != message.relayed(.server),
                !program.networks.contains(where: { $0.server == server })
            {
                if isTracing { note("dhcp", Int(index), "\(message.mac) chose server \(server)") }
                return
            }
            let isRenewal = message.clientAddress.bits != 0
            guard let wanted = isRenewal ? message.clientAddress : asked else { return drop(.malformed, at: index) }
            guard mayHave(IPAddress(wanted), client.lease) else {
                if hasLease(IPAddress(wanted), client.lease) { giveBack(IPAddress(wanted), client.lease) }
                return reply(.nak, to: client, wanted, index)
            }
            take(IPAddress(wanted), client.lease)
            reply(.ack, to: client, wanted, index)
        case .inform:
            reply(.ack, to: client, message.clientAddress, index)
        case .decline:
            guard let asked, hasLease(IPAddress(asked), client.lease) else { return }
            if isTracing {
                note("dhcp", Int(index), "\(message.mac) found \(asked) in use: temporarily excluded from leasing")
            }
            decline(IPAddress(asked), client.lease)
        case .release:
            guard hasLease(IPAddress(message.clientAddress), client.lease) else { return }
            if isTracing { note("dhcp", Int(index), "\(message.mac) releases \(message.clientAddress)") }
            giveBack(IPAddress(message.clientAddress), client.lease)
        case .offer, .ack, .nak: drop(.malformed, at: index)
        }
    }

    // MARK: - Addresses

    /// Identifies the client and its network: one where the topology gives it an address, or else one with a pool.
    private mutating func client(_ message: DHCPMessage, _ program: DHCPProgram, _ port: InPlace<PortRecord>) -> Client?
    {
        var identity = Lease.identity(of: message.mac, .ipv4)
        // In security groups, only the MAC identifies a machine. With other identifiers it could lease several addresses.
        for byte in port.sentChain < 0 ? message.options[DHCPMessage.Option.client] ?? [] : [] {
            identity = mix(identity ^ UInt64(byte), 0xe703_7ed1_a0b4_28db)
        }
        // The port counts as well, so that no machine gets another one's lease by using its MAC.
        if port.sentChain >= 0 { identity = Lease.identity(of: message.mac, .ipv4, at: port.tag) }
        func make(_ network: DHCPProgram.Network, own: IPAddress? = nil, name: String? = nil) -> Client {
            let lease = LeaseClient(
                identity: identity | 1, port: port.record, pool: network.pool, own: own, seconds: network.subnet.lease,
                plainIdentity: Lease.identity(of: message.mac, .ipv4) | 1)
            return Client(message: message, lease: lease, network: network, name: name)
        }
        let isRelayed = message.relay.bits != 0
        let link = link(message, port)
        let near = program.networks.filter { network in
            link.map { network.subnet.subnet.contains(IPAddress($0)) } ?? true
        }
        for network in near {
            if let host = network.hosts[message.mac] { return make(network, own: host.address, name: host.name) }
            guard port.mac == message.mac || port.macSource == .awaited, !isRelayed else { continue }
            if let own = fabric.addresses(of: port.record).map(\.address).first(where: network.subnet.subnet.contains) {
                return make(network, own: own, name: name(of: port))
            }
        }
        // A client that has an address stays in that address's network.
        let had = message.clientAddress.bits != 0 ? message.clientAddress : nil
        let home = had.flatMap { had in near.first { $0.subnet.subnet.contains(IPAddress(had)) } }
        return (home ?? near.first { $0.pool.count > 0 } ?? near.first).map { make($0) }
    }

    /// An address in the client's network: from the relay's link selection (RFC 3527 section 3), from the client's subnet
    /// selection (RFC 3011), or the relay's own address. `nil`: any network of the bridge.
    private mutating func link(_ message: DHCPMessage, _ port: InPlace<PortRecord>) -> IPv4Address? {
        if let link = message.relayed(.link) { return link }
        // A machine in security groups can't choose, or it could get an address besides its own.
        if port.sentChain < 0, let link = message.address(DHCPMessage.Option.subnetSelection) { return link }
        return message.relay.bits != 0 ? message.relay : nil
    }

    mutating func name(of port: InPlace<PortRecord>) -> String? {
        fabric.port(port.tag).map { fabric.path($0).name }
    }

    // MARK: - Answers

    private mutating func reply(_ kind: DHCPMessage.Kind, to client: Client, _ address: IPv4Address, _ index: Int32) {
        typealias Option = DHCPMessage.Option
        let (asked, network) = (client.message, client.network)
        // A relay gets the answer from the address that it used, even if that belongs to another network.
        let isToAll = key.ipDestination.high >> 32 == 0xffff_ffff
        let server = isToAll ? network.server : key.ipDestination.v4 ?? network.server
        if isTracing { note("dhcp", Int(index), "\(asked.kind) by \(asked.mac): \(kind) \(address), from \(server)") }
        var answer = DHCPMessage(kind, isRequest: false, transaction: asked.transaction, mac: asked.mac)
        answer.isBroadcast = asked.isBroadcast || kind == .nak && asked.relay.bits != 0
        answer.relay = asked.relay
        if kind != .nak {
            answer.options = network.options
            answer.options[Option.vendorClass] =
                network.options[Option.vendorClass]
                ?? NetworkBoot.vendorClass(for: asked.options[Option.vendorClass], network.subnet)
            answer.clientAddress = asked.clientAddress
            if let boot = network.subnet.bootServer?.v4 { answer.bootServer = boot }
            if let name = client.name, asked.kind != .inform { answer.options[Option.hostName] = Array(name.utf8) }
            if asked.kind != .inform {
                answer.yourAddress = address
                let lease = network.subnet.lease
                for (option, time) in [
                    (Option.lease, lease), (Option.renewal, lease / 2), (Option.rebinding, lease / 8 * 7),
                ] {
                    answer.options[option] = DHCPProgram.bytes(time)
                }
            }
        }
        answer.options[Option.server] = DHCPProgram.bytes(asked.relayed(.server) ?? server)
        // The client identifier is echoed (RFC 6842).
        answer.options[Option.client] = asked.options[Option.client]
        // Relay options are echoed (RFC 3046 section 2.2).
        answer.options[Option.relay] = asked.options[Option.relay]
        // Clients discard answers without this option (RFC 3011 section 2).
        if client.lease.port.sentChain < 0, let link = asked.options[Option.subnetSelection] {
            answer.options[Option.subnetSelection] = link
        }
        var largest = 576
        if let most = asked.options[Option.largest], most.count == 2 { largest = Int(most[0]) << 8 | Int(most[1]) }
        // iPXE reads the header's name fields as names, even if option 52 declares them as options.
        let isFirmware = asked.options[Option.vendorClass]?.starts(with: "PXEClient".utf8) ?? false
        let data = answer.encoded(
            network.order(wanted: asked.options[Option.wanted] ?? []), largest: min(largest, 1400),
            mayOverload: !isFirmware)
        var (mac, destination) = (MACAddress.broadcast, IPv4Address(bits: 0xffff_ffff))
        var port = DHCPMessage.clientPort
        if asked.relay.bits != 0 {
            (mac, destination, port) = (key.etherSource, asked.relay, DHCPMessage.serverPort)
        } else if kind != .nak, asked.clientAddress.bits != 0 {
            (mac, destination) = (key.etherSource, asked.clientAddress)
        } else if kind != .nak, !asked.isBroadcast {
            (mac, destination) = (asked.mac, address)
        }
        self.answer(
            Frame.udp(
                etherSource: network.serverMAC, etherDestination: mac, source: IPAddress(server),
                destination: IPAddress(destination), sourcePort: DHCPMessage.serverPort, destinationPort: port,
                data: data),
            from: index, isFromBridge: true)
    }
}
