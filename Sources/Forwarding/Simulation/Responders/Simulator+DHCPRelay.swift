// SPDX-License-Identifier: Apache-2.0
import Fabric
import Topology
import Wire

/// Relays DHCP and DHCPv6 between the network of a router's port and servers elsewhere. A request is relayed on the host where it
/// enters, and so is the reply: that names the port and the client, so hosts share no state for it.
extension Simulator {
    /// Relays a request that was sent to all servers in the network of a router's port. False: the packet is no such request.
    mutating func relayBroadcast(at index: Int32, _ packet: borrowing SimulatedPacket) -> Bool {
        let isV4 = key.etherType == EtherType.ipv4
        guard isV4 || key.etherType == EtherType.ipv6,
            key.etherDestination == (isV4 ? .broadcast : .multicast(for: DHCPv6Message.servers)),
            let agent = relayAgent(at: index)
        else { return false }
        relay(request: dhcpPayload(packet), agent, index)
        return true
    }

    /// Relays a message to an address of a router's port: a server's reply, or a request from the port's own network. False: the
    /// packet is neither.
    ///
    /// - Parameter ingress: the port by which the packet entered the router.
    mutating func relayUnicast(to index: Int32, from ingress: Int32, _ packet: borrowing SimulatedPacket) -> Bool {
        guard index >= 0, let agent = relayAgent(at: index) else { return false }
        let payload = dhcpPayload(packet)
        if DHCPRelayAgent.isReply(payload, agent.address.family) {
            relay(reply: payload, agent, index)
        } else {
            guard ingress == index else { return false }
            relay(request: payload, agent, index)
        }
        return true
    }

    /// The port's servers of the packet's address family.
    private mutating func servers(of index: Int32) -> [IPAddress] {
        let family = key.ipDestination.family
        return fabric.tables.dhcpServers[index]?.filter { $0.family == family } ?? []
    }

    /// The port's agent, if it is in service and the packet is a datagram for it.
    private mutating func relayAgent(at index: Int32) -> DHCPRelayAgent? {
        let port = portRecords[Int(index)]
        guard let family = servers(of: index).first?.family, isDatagram(to: DHCPRelayAgent.port(family)) else {
            return nil
        }
        let router = routerRecords[Int(port.device)]
        depend(on: router.tag)
        guard port.isEnabled, router.isEnabled else { return nil }
        return fabric.addresses(of: port.record).first { $0.address.family == family }.map {
            DHCPRelayAgent(address: $0.address)
        }
    }

    private mutating func relay(request: [UInt8], _ agent: DHCPRelayAgent, _ index: Int32) {
        let origin = Int(current.ingressPort >= 0 ? current.ingressPort : index)
        let sender = DHCPRelayAgent.Sender(
            mac: key.etherSource, address: key.ipSource, port: fabric.portPaths[origin].description,
            mayActForOthers: portRecords[origin].sentChain < 0)
        do {
            let payload = try agent.forward(request, from: sender)
            for server in servers(of: index) {
                if isTracing {
                    let outcome =
                        ownRoute(to: server, from: index) == nil ? "no route" : "relayed from \(agent.address)"
                    note("dhcp", Int(index), "request from \(key.etherSource): \(outcome) to \(server)")
                }
                send(payload, from: agent.address, index, to: server, port: key.destinationPort, mac: nil)
            }
        } catch {
            refuseToRelay(error.rawValue, index)
        }
    }

    private mutating func relay(reply: [UInt8], _ agent: DHCPRelayAgent, _ index: Int32) {
        // Otherwise any machine that reaches the router could configure the clients.
        guard servers(of: index).contains(key.ipSource) else {
            return refuseToRelay("\(key.ipSource) isn't a server in dhcpRelay", index)
        }
        do {
            let delivery = try agent.deliver(reply)
            if isTracing { note("dhcp", Int(index), "reply from \(key.ipSource): relayed to \(delivery.address)") }
            let linkLocal = IPAddress(IPv6Address.linkLocal(for: portRecords[Int(index)].mac))
            let source = delivery.address.v6?.isLinkLocal == true ? linkLocal : agent.address
            send(delivery.payload, from: source, index, to: delivery.address, port: delivery.port, mac: delivery.mac)
        } catch {
            refuseToRelay(error.rawValue, index)
        }
    }

    /// Sends a datagram of the agent: out of its port to a MAC, or without one by the router's routes.
    private mutating func send(
        _ payload: [UInt8], from source: IPAddress, _ index: Int32, to destination: IPAddress, port: UInt16,
        mac: MACAddress?
    ) {
        let frame = Frame.udp(
            etherSource: portRecords[Int(index)].mac, etherDestination: mac ?? .zero, source: source,
            destination: destination, sourcePort: DHCPRelayAgent.port(source.family), destinationPort: port,
            data: payload)
        answer(frame, from: index, isRouted: mac == nil)
    }

    private mutating func refuseToRelay(_ reason: String, _ index: Int32) {
        if isTracing { note("dhcp", Int(index), "not relayed: \(reason)") }
        drop(.notRelayed, at: index)
    }
}
