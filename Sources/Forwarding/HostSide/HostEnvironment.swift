// SPDX-License-Identifier: Apache-2.0
import Fields
import HostStack
import Netlink
import Topology
import Wire

/// All that a ``HostPlan`` depends on besides the topology.
package struct HostEnvironment: Sendable, Equatable {
    package var state: HostState
    /// The host's own servers at ports that are to be published.
    package var listeners: Set<Listener> = []
    /// The node's own ports.
    package var nodePorts: [Listener] = []
    /// See `TrackingShares`.
    package var crowdedZones: Set<UInt16> = []
    /// Whether the host's firewall drops requests to announced VIPs unless the host translates them.
    package var needsDNAT = false
    package var leases: [PortPath: [IPAddress]] = [:]
    /// `nil` until they have been asked.
    package var otherHosts: [Exposure]?
    /// The address at which other nodes reach this one. Behind NAT, no interface has it.
    package var peerAddress: IPAddress?
    /// The peer addresses of all nodes.
    package var nodeAddresses: Set<IPAddress> = []
    /// The host's ports that are active for their Ethernet segments.
    package var activePorts: Set<PortPath> = []
    package var cpus = 1

    package init(_ state: HostState) { self.state = state }
}

/// A host's addresses, and the ports there that lead to workloads. All other ports may be the host's own services.
package struct Exposure: Record {
    package var addresses: Set<IPAddress> = []
    package var published: [PublishedPort] = []

    package static let blank = Exposure()
    package static let fields: [Field] = [
        Field("addresses", \.addresses, .set(.address), "Addresses that other hosts may reach"),
        Field("published", \.published, .records(), "Ports that are forwarded to workloads"),
    ]
}

extension Exposure {
    package init(_ state: HostState, forwards: [PortForward]) {
        addresses = Set(state.addresses.values.joined().map(\.address)).filter { address in
            !EgressPolicy.hostOnly.contains { $0.contains(address) }
        }
        for transport in PublishedPort.Transport.allCases {
            for forward in forwards where forward.ipProtocol == transport.number {
                let address = forward.address ?? Prefix.all(forward.target.family).address
                let gaps =
                    [Int(forward.ports.lowerBound) - 1] + forward.except.map(Int.init) + [
                        Int(forward.ports.upperBound) + 1
                    ]
                for (before, after) in zip(gaps, gaps.dropFirst()) where after - before > 1 {
                    let ports = PortRange(UInt16(before + 1), UInt16(after - 1))
                    published.append(
                        PublishedPort(
                            transport, address: address, ports: ports, target: forward.targetPort(of: ports.first)))
                }
            }
        }
    }
}

extension Listener {
    /// Whether it may be a client's socket for a moment. A range of published ports only leaves such a port out.
    package var mayBeClient: Bool { ipProtocol == IPProtocol.udp && port >= 32_768 }

    package func contests(_ published: PublishedPort) -> Bool {
        published.transport.number == ipProtocol && published.ports.contains(port) && published.isAt(address)
    }
}
