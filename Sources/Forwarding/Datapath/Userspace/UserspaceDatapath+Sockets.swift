// SPDX-License-Identifier: Apache-2.0
import CLinux
import HostStack
import Linux
import Netlink
import Wire

/// The sockets of each kind of port.
extension UserspaceDatapath {
    /// A port whose sockets are open, but which no worker has yet.
    struct OpenPort: Sendable {
        var specification: PortSpecification
        var record: UncheckedBox<WorkerPort>
        /// Those of ``descriptors`` that the port sends through.
        var senders: [Int32]
        var descriptors: [Descriptor]
        var interface: HostInventory.PortInterface?
        var warning: String?
    }

    func open(_ specification: PortSpecification, _ links: LinkStack) throws -> OpenPort {
        var record = WorkerPort()
        var senders: [Int32] = []
        var descriptors: [Descriptor] = []
        var interface: HostInventory.PortInterface?
        var warning: String?
        switch specification {
        case .interface(let name):
            let index = try SystemError.check(cl_interface_index(name), "find interface \(name)")
            // Guests must not reach this host's own stack around the virtual network. They could use its services, or reach other
            // tenants with forged tunnel packets.
            let vlans = links.vlans(on: name)
            interface = HostInventory.PortInterface(name, index: index, isGuarded: true, passing: vlans)
            do { try IngressGuard().close(name, except: vlans) } catch {
                interface?.passing = nil
                warning = Self.warning(ofOpen: "\(error)")
            }
            try SystemError.check(cl_interface_up(name), "bring interface \(name) up")
            record.descriptor = try SystemError.check(
                cl_packet_socket(index, Int32(UserspaceLimits.socketBuffer)), "open a packet socket on \(name)")
            descriptors.append(Descriptor(record.descriptor))
            senders = [
                try SystemError.check(
                    cl_packet_sender(index, Int32(UserspaceLimits.socketBuffer)), "open a packet socket on \(name)")
            ]
            descriptors.append(Descriptor(senders[0]))
            _ = cl_interface_promiscuous(record.descriptor, index)
            var ring = cl_ring()
            try SystemError.check(
                cl_ring_open(
                    &ring, record.descriptor, UInt32(UserspaceLimits.slotSize), UInt32(UserspaceLimits.slots)),
                "create the receive ring of \(name)")
            record.ring = .allocate(capacity: 1)
            record.ring?.initialize(to: ring)
        case .gre(let local):
            record.encapsulation = .gre
            record.local = local.bits
            record.mtu = room(in: local, beside: 20 + GRE.headerLength)
            record.descriptor = try SystemError.check(
                cl_raw_socket(Int32(IPProtocol.gre), local.bits, Int32(UserspaceLimits.socketBuffer)),
                "open a raw socket for GRE on \(local)")
        case .collector(let collector):
            record.local = collector.local.bits
            record.remote = collector.remote.bits
            switch collector.encapsulation {
            case .gre(let key): (record.encapsulation, record.id) = (.greCollector, key)
            case .erspan(let session): (record.encapsulation, record.id) = (.erspanCollector, UInt32(session))
            }
            record.descriptor = try SystemError.check(
                cl_raw_socket(Int32(IPProtocol.gre), collector.local.bits, Int32(UserspaceLimits.socketBuffer)),
                "open a raw socket for mirroring to \(collector.remote)")
            // Receive from the collector only, or the socket would get the tunnels' packets as well.
            try SystemError.check(
                cl_connect_ipv4(record.descriptor, collector.remote.bits), "find a route to \(collector.remote)")
        case .esp(let port):
            record.encapsulation = .esp
            // Segments are cut before they are encrypted, so none arrives too large.
            record.mtu = .max
            record.joinsSegments = joinsSegments
            record.descriptor = try Self.encryptedSocket(port: port)
        case .vxlan(let local, let port):
            record.encapsulation = .vxlan
            record.local = local.bits
            record.mtu = room(in: local, beside: 28 + VXLAN.headerLength)
            record.joinsSegments = joinsSegments
            record.udpPort = port
            record.descriptor = try SystemError.check(
                cl_udp_socket(local.bits, port, Int32(UserspaceLimits.socketBuffer)),
                "open UDP port \(port) for VXLAN on \(local)")
            descriptors.append(Descriptor(record.descriptor))
            for _ in 0..<UserspaceLimits.sourcePorts {
                let sender = try SystemError.check(
                    cl_udp_sender(local.bits, Int32(UserspaceLimits.socketBuffer)),
                    "open a UDP port to send VXLAN from on \(local)")
                senders.append(sender)
                descriptors.append(Descriptor(sender))
            }
        }
        if senders.isEmpty {
            descriptors.append(Descriptor(record.descriptor))
            senders = [record.descriptor]
        }
        return OpenPort(
            specification: specification, record: UncheckedBox(record), senders: senders, descriptors: descriptors,
            interface: interface, warning: warning)
    }

    /// Size of the largest layer 3 packet that fits into a tunnel packet from `local`, bytes.
    private func room(in local: IPv4Address, beside headers: Int) -> Int {
        let mtu = Int(cl_mtu_at(local.bits))
        return max(576, (mtu > 0 ? mtu : 1500) - headers - 14)
    }
}
