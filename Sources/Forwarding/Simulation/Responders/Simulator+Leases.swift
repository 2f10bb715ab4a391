// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Topology
import Wire

/// A machine that requests an address.
struct LeaseClient {
    /// Hash that identifies the machine; not 0.
    var identity: UInt64
    var port: PortRecord
    var pool: DHCPPool
    /// The machine's address in the topology.
    var own: IPAddress?
    /// Lifetime of a lease, seconds.
    var seconds: UInt32
    /// The identity that its MAC alone gives it, as in a lease that was recorded from ARP.
    var plainIdentity: UInt64?
}

/// Leases of DHCP and DHCPv6. They are replicated, so every host can answer a machine's next request.
extension Simulator {
    /// Maximum number of addresses to check for one machine.
    private static let lookedAt = 1024
    /// Time for which a declined address isn't leased, seconds.
    static let declined: UInt32 = 600

    private mutating func bridge(_ client: LeaseClient) -> Tag { bridgeRecords[Int(client.port.device)].tag }

    /// Whether a machine has leased an address.
    mutating func hasLease(_ address: IPAddress, _ client: LeaseClient) -> Bool {
        state.lease(of: address, bridge: bridge(client))?.client == client.identity
    }

    private mutating func isFree(_ address: IPAddress, for client: LeaseClient) -> Bool {
        let (bridge, state) = (bridge(client), state)
        return state.lease(of: address, bridge: bridge).map { lease in
            lease.client == client.identity
                || lease.client == client.plainIdentity
                    && state.port(leasing: address, bridge: bridge) == client.port.tag
        } ?? true
    }

    /// Whether the topology assigns an address to a device.
    private mutating func isDeclared(_ address: IPAddress, _ client: LeaseClient) -> Bool {
        fabric.neighbor(bridge: client.port.device, vlan: 0, address: address) != nil
    }

    /// The address that a machine has leased, if it may keep it.
    mutating func held(_ client: LeaseClient) -> IPAddress? {
        state.address(of: client.identity, bridge: bridge(client))
            .flatMap { client.pool.mayLease($0) && !isDeclared($0, client) ? $0 : nil }
    }

    /// Whether a machine may lease an address, or renew its lease.
    mutating func mayHave(_ address: IPAddress, _ client: LeaseClient) -> Bool {
        if let own = client.own { return own == address }
        // A machine has one address at most.
        if let held = held(client) { return held == address }
        return client.pool.mayLease(address) && !isDeclared(address, client) && isFree(address, for: client)
    }

    /// Chooses an address for a machine: its own in the topology, the one that it has leased, the one that it requests, or a free
    /// one.
    mutating func find(_ client: LeaseClient, asked: IPAddress?, _ share: AddressShare) -> IPAddress? {
        if let own = client.own { return own }
        if let held = held(client) { return held }
        let total = client.pool.count
        guard total > 0 else { return nil }
        if let asked, mayHave(asked, client), share.isOwn(asked) { return asked }
        let start = Int(truncatingIfNeeded: mix(client.identity, 0xa076_1d64_78bd_642f) >> 33) % total
        var other: IPAddress?
        for step in 0..<min(total, Self.lookedAt) {
            guard let address = client.pool.address((start + step) % total), other == nil || share.isOwn(address),
                client.pool.mayLease(address), state.lease(of: address, bridge: bridge(client)) == nil,
                !isDeclared(address, client), !fabric.isAllowed(address, on: client.port.device)
            else { continue }
            if share.isOwn(address) { return address }
            other = address
        }
        return other
    }

    /// Leases an address to a machine, unless it is the machine's own in the topology.
    mutating func take(_ address: IPAddress, _ client: LeaseClient) {
        if let earlier = state.address(of: client.identity, bridge: bridge(client)), earlier != address,
            // One MAC may have leases in several subnets.
            client.pool.mayLease(earlier) || isDeclared(earlier, client)
        {
            giveBack(earlier, client)
        }
        if client.own == nil { note(address, client, Lease(client: client.identity, seconds: client.seconds)) }
    }

    /// Blocks an address for a while, because another machine uses it.
    mutating func decline(_ address: IPAddress, _ client: LeaseClient) {
        note(address, client, Lease(client: 0, seconds: Self.declined))
    }

    /// Frees an address. A lease without a machine replaces the old one on all hosts, and ends after a second. If the
    /// topology has taken the address, it lasts as long as the old one, which a partitioned host would otherwise bring back.
    mutating func giveBack(_ address: IPAddress, _ client: LeaseClient) {
        note(address, client, Lease(client: 0, seconds: isDeclared(address, client) ? client.seconds : 1))
    }

    private mutating func note(_ address: IPAddress, _ client: LeaseClient, _ lease: Lease) {
        verdict.learned.append(.lease(address, bridge: bridge(client), port: client.port.tag, lease))
    }
}
