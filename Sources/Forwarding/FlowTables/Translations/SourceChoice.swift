// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

extension ConnectionTuple {
    package static let privilegedSubstitutes = 600..<1024

    /// The ports that may replace the source port, if that is privileged. NFS servers refuse other clients.
    package var privilegedSubstitutes: Range<Int>? {
        let hasPorts = ipProtocol == IPProtocol.tcp || ipProtocol == IPProtocol.udp || ipProtocol == IPProtocol.sctp
        return hasPorts && (1..<1024).contains(sourcePort) ? Self.privilegedSubstitutes : nil
    }
}

/// Request for an external address and port of a new connection.
package struct SourceRequest: @unchecked Sendable {  // `reserved` is constant
    package var zone: Tag
    /// Tuple of the packet, its destination translated already.
    package var tuple: ConnectionTuple
    /// First of ``count`` consecutive addresses that the source may become.
    package var first: IPAddress
    package var count: Int
    /// Ports that the source may become.
    package var ports: PortRange
    /// Sorted ports that are forwarded to workloads, and so only a last resort. Valid as long as the fabric that owns them.
    package var reserved = UnsafeBufferPointer<PortRange>(start: nil, count: 0)
    /// All ports that a rule or a VIP may redirect. A ``LentBlock`` must have none, because its replies would be redirected too.
    package var redirected: [PortRange] = []
    /// The ports that a privileged source port may become: see ``keepPrivilege(asHost:of:)``.
    private(set) var privileged = 0..<0

    /// Ports to try before giving up.
    static let probes = 128
    /// Number of these, at the start, where a port that no other source has is preferred.
    static let unsharedProbes = 8

    package init(zone: Tag, tuple: ConnectionTuple, first: IPAddress, count: Int, ports: PortRange) {
        self.zone = zone
        self.tuple = tuple
        self.first = first
        self.count = count
        self.ports = ports
    }

    /// Lets a privileged source port stay privileged. There are too few such ports to lease them in blocks, so each host has a
    /// fixed share.
    ///
    /// - Parameter rank: this host's position among all, the same on each.
    package mutating func keepPrivilege(asHost rank: Int, of hosts: Int) {
        guard let ports = tuple.privilegedSubstitutes, rank < hosts else { return }
        let share = ports.count / hosts
        privileged = ports.lowerBound + rank * share..<ports.lowerBound + (rank + 1) * share
    }

    func address(_ index: Int) -> IPAddress { first.advanced(by: index) }

    func isReserved(_ port: UInt16) -> Bool {
        let index = reserved.indices.partitionPoint { reserved[$0].last < port }
        return index < reserved.count && reserved[index].contains(port)
    }
}

/// Result of a request for an external address and port.
package enum SourceChoice: Sendable, Equatable {
    case found(IPAddress, UInt16)
    /// This host has no free port now, and has requested more.
    case pending
    case exhausted
}

/// Choice of external ports. A choice reserves nothing: its port is taken when the connection begins.
extension TranslationTable {
    /// Chooses an address and a port that no other connection has toward the same remote end. A source that is translated already
    /// keeps its port toward every destination. A new source keeps its own port if possible, and a machine keeps to one address.
    package mutating func choose(_ request: SourceRequest) -> SourceChoice {
        if !request.privileged.isEmpty, let choice = choosePrivileged(request) { return choice }
        var isPending = false
        // The last connection with this tuple has expired: reuse its port, which is still reserved.
        if let slot = slot(hash(request.tuple, request.zone)), slot.pointee.isReserved,
            slot.pointee.original == request.tuple,
            slot.pointee.zone == request.zone
        {
            let (address, port) = (slot.pointee.reply.destination, slot.pointee.reply.destinationPort)
            if request.ports.contains(port), address >= request.first, address <= request.address(request.count - 1),
                slot.pointee.pool >= 0, ports.holds(slot.pointee.pool, port)
            {
                return .found(address, port)
            }
        }
        if let (address, port) = mapping(of: request.tuple, zone: request.zone), request.ports.contains(port),
            address >= request.first, address <= request.address(request.count - 1),
            ports.holds(ports.pool(request.zone, address), port)
        {
            var reply = request.tuple.reversed
            (reply.destination, reply.destinationPort) = (address, port)
            if isFree(reply, zone: request.zone) { return .found(address, port) }
        }
        let first = firstAddress(for: request)
        for offset in 0..<min(request.count, 8) {
            let address = request.address((first + offset) % request.count)
            switch choose(address, request) {
            case .found(let port): return .found(address, port)
            case .pending: isPending = true
            case .exhausted: break
            }
        }
        return isPending ? .pending : .exhausted
    }

    /// Returns `nil` if none of this host's privileged ports is free.
    private mutating func choosePrivileged(_ request: SourceRequest) -> SourceChoice? {
        let ports = request.privileged
        var reply = request.tuple.reversed
        reply.destination = request.address(firstAddress(for: request) % request.count)
        if let (address, port) = mapping(of: request.tuple, zone: request.zone), address == reply.destination,
            port < 1024
        {
            reply.destinationPort = port
            if isFree(reply, zone: request.zone) || record(reply, zone: request.zone)?.original == request.tuple {
                return .found(address, port)
            }
        }
        let start = Int(truncatingIfNeeded: request.tuple.hash(seed) >> 33)
        for step in 0..<ports.count {
            reply.destinationPort = UInt16(ports.lowerBound + (start + step) % ports.count)
            if !request.isReserved(reply.destinationPort), isFree(reply, zone: request.zone) {
                return .found(reply.destination, reply.destinationPort)
            }
        }
        return nil
    }

    func firstAddress(for request: SourceRequest) -> Int {
        Int(truncatingIfNeeded: mix(request.tuple.source.high ^ seed, request.tuple.source.low) >> 33)
    }

    /// Chooses the source port of a connection whose source address stays: its own port, or another one if that is taken toward the
    /// remote end.
    ///
    /// - Parameter original: tuple of the connection's packets as they reach the router. A connection that restarts has its port
    ///   already.
    package mutating func port(keeping tuple: ConnectionTuple, of original: ConnectionTuple, zone: Tag) -> UInt16? {
        var reply = tuple.reversed
        // Another port would free the old one for a different client while the server still has it in TIME-WAIT.
        if let known = record(original, zone: zone), known.original == original {
            reply.destinationPort = known.reply.destinationPort
            if reply == known.reply { return reply.destinationPort }
            reply = tuple.reversed
        }
        if isFree(reply, zone: zone) || record(reply, zone: zone)?.original == original { return tuple.sourcePort }
        if tuple.sourcePort == 0 { return nil }
        let start = Int(truncatingIfNeeded: mix(tuple.hash(seed), 0x51ed_270b_35ad_55f1) >> 33)
        for step in 0..<256 {
            // Linux's ephemeral range first, then all unprivileged ports. Many clients behind one address may need them too.
            var range = step < 16 ? 32_768..<61_000 : 1024..<65_536
            if step < 128, let privileged = tuple.privilegedSubstitutes { range = privileged }
            reply.destinationPort = UInt16(range.lowerBound + (start + step * 1_811) % range.count)
            if isFree(reply, zone: zone) { return reply.destinationPort }
        }
        return nil
    }

    private enum PortChoice {
        case found(UInt16)
        case pending, exhausted
    }

    private mutating func choose(_ address: IPAddress, _ request: SourceRequest) -> PortChoice {
        var reply = request.tuple.reversed
        reply.destination = address
        let pool = ports.pool(request.zone, address)
        let usable = PortBlock.blocks(of: request.ports)
        guard let blocks = ports.blocks(of: pool, in: request.ports) else {
            return ports.want(pool, 1, of: usable) ? .pending : .exhausted
        }
        let own = request.tuple.sourcePort
        var (shared, reserved): (UInt16?, UInt16?)
        if request.ports.contains(own), ports.holds(pool, own), !request.isReserved(own),
            isFree(reply, zone: request.zone)
        {
            if mappings.isUnused(address, own, request.tuple.ipProtocol, zone: request.zone) { return .found(own) }
            shared = own
        }
        let total = blocks.count * PortBlock.size
        var start = Int(truncatingIfNeeded: mix(request.tuple.hash(seed), 0x9e37_79b9_7f4a_7c15) >> 33) % total
        for step in 0..<min(total, SourceRequest.probes) {
            let place = (start + step) % total
            let port = Int(blocks[place / PortBlock.size]) * PortBlock.size + place % PortBlock.size
            guard let port = UInt16(exactly: port), request.ports.contains(port) else { continue }
            reply.destinationPort = port
            guard isFree(reply, zone: request.zone) else { continue }
            if request.isReserved(port) {
                reserved = port
                // A forwarded range may be longer than the search. Steps by the golden ratio spread over all blocks.
                if total > SourceRequest.probes { start += total * 618 / 1000 }
                continue
            }
            // Another source has this port toward other remote ends. It is free here, but may be taken toward the next destination.
            if step < SourceRequest.unsharedProbes,
                !mappings.isUnused(address, port, request.tuple.ipProtocol, zone: request.zone)
            {
                if shared == nil { shared = port }
                continue
            }
            // A long search shows that ports run short toward this remote end.
            if step >= SourceRequest.probes / 4 { _ = ports.want(pool, blocks.count, of: usable) }
            return .found(shared ?? port)
        }
        if let shared { return .found(shared) }
        let isPending = ports.want(pool, blocks.count, of: usable)
        return reserved.map { .found($0) } ?? (isPending ? .pending : .exhausted)
    }
}
