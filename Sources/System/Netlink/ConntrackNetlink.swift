// SPDX-License-Identifier: Apache-2.0
import Glibc
import Linux
import Wire

/// Requests for single entries of the kernel's connection tracking, and for its timeouts (nfnetlink_cttimeout.h).
package struct ConntrackNetlink {
    private typealias Entry = TrackedConnection
    private let socket: NetlinkSocket

    private static let setTimeouts: UInt16 = 8 << 8
    private static let deleteTimeouts: UInt16 = 8 << 8 | 2

    package init() throws { socket = try NetlinkSocket(protocol: 12) }  // NETLINK_NETFILTER

    /// Whether the kernel was built with `NF_CONNTRACK_ZONES`.
    package func hasZones() throws -> Bool {
        let none = IPAddress(IPv4Address(bits: 0))
        let tuple = ConnectionTuple(
            source: none, destination: none, sourcePort: 0, destinationPort: 0, ipProtocol: IPProtocol.tcp)
        do { _ = try find(tuple, zone: 1) } catch let error as SystemError where error.code == EOPNOTSUPP {
            return false
        }
        return true
    }

    /// The entry that has the tuple in either direction.
    package func find(_ tuple: ConnectionTuple, zone: UInt16) throws -> TrackedConnection? {
        var found: Entry?
        var request = Self.request(Entry.get, tuple, zone)
        do {
            try socket.request(&request, "find a tracked connection") { found = Entry($0) }
        } catch let error as SystemError where error.code == ENOENT {}
        return found
    }

    package func remove(_ tuple: ConnectionTuple, zone: UInt16) throws {
        var request = Self.request(Entry.delete, tuple, zone)
        try socket.request(&request, "delete a tracked connection")
    }

    /// Adds an established connection for five seconds.
    ///
    /// - Parameter zone: of the original direction only.
    package func add(_ original: ConnectionTuple, translatedTo new: ConnectionTuple, zone: UInt16, mark: UInt32) throws
    {
        var entry = Entry()
        (entry.original.zone, entry.mark, entry.secondsLeft) = (zone, mark, 5)
        entry.tcpState = 3  // TCP_CONNTRACK_ESTABLISHED
        try add(original, translatedTo: new, entry)
    }

    /// Adds a connection whose TCP windows aren't checked.
    ///
    /// - Parameter entry: has everything but the tuples.
    package func add(_ original: ConnectionTuple, translatedTo new: ConnectionTuple, _ entry: TrackedConnection) throws
    {
        var request = Entry.message(Entry.new, family: Self.number(original.family))
        request.flags = 0x600  // NLM_F_CREATE | NLM_F_EXCL
        Self.append(original, as: .original, zone: entry.original.zone, to: &request)
        Self.append(original.reversed, as: .reply, to: &request)
        request.attribute(Entry.Attribute.timeout.rawValue, entry.secondsLeft.bigEndian)
        request.attribute(Entry.Attribute.mark.rawValue, entry.mark.bigEndian)
        if entry.zone != 0 { request.attribute(Entry.Attribute.zone.rawValue, entry.zone.bigEndian) }
        if entry.labels != (0, 0) {
            withUnsafeBytes(of: entry.labels) { request.attribute(Entry.Attribute.labels.rawValue, bytes: $0) }
        }
        // IPS_SEEN_REPLY, IPS_ASSURED and IPS_CONFIRMED.
        if entry.isAnswered { request.attribute(Entry.Attribute.status.rawValue, UInt32(0b1110).bigEndian) }
        // CTA_NAT_SRC and CTA_NAT_DST. Both are set, or the kernel would resolve a clash by another port.
        for (type, address, port) in [(6, new.source, new.sourcePort), (13, new.destination, new.destinationPort)]
        where new != original {
            request.nest(UInt16(type) | Entry.nested) { nat in
                nat.attribute(new.family == .ipv4 ? 1 : 4, bytes: address.bytes)
                nat.nest(3 | Entry.nested) { $0.attribute(1, port.bigEndian) }
            }
        }
        if original.ipProtocol == IPProtocol.tcp { Self.append(liberalState: entry.tcpState, to: &request) }
        try socket.request(&request, "add a tracked connection")
    }

    /// - Parameter tcpState: also turns the checks of TCP windows off.
    /// - Parameter outlastsSYN: lets the next SYN reuse a closed entry, with its NAT, instead of replacing it.
    package func update(
        _ tuple: ConnectionTuple, zone: UInt16, addingMark bits: UInt32, seconds: UInt32? = nil, tcpState: UInt8? = nil,
        outlastsSYN: Bool = false
    ) throws {
        var request = Self.request(Entry.new, tuple, zone)
        request.attribute(Entry.Attribute.mark.rawValue, bits.bigEndian)
        request.attribute(Entry.Attribute.markMask.rawValue, bits.bigEndian)
        if let seconds { request.attribute(Entry.Attribute.timeout.rawValue, seconds.bigEndian) }
        if let tcpState {
            Self.append(liberalState: tcpState, to: &request)
        } else if outlastsSYN {
            Self.append(tcpState: nil, flags: 0, mask: Self.closeInit, to: &request)
        }
        try socket.request(&request, "update a tracked connection")
    }

    /// TCP_CONNTRACK_TIME_WAIT.
    private static let timeWait: UInt8 = 7

    /// IP_CT_TCP_FLAG_BE_LIBERAL, and IP_CT_TCP_FLAG_CLOSE_INIT. A SYN replaces an entry in TIME_WAIT only if it has the second.
    private static let (liberal, closeInit): (UInt8, UInt8) = (8, 4)

    private static func append(liberalState state: UInt8, to request: inout NetlinkMessage) {
        let flags = state == timeWait ? liberal | closeInit : liberal
        append(tcpState: state, flags: flags, mask: flags, to: &request)
    }

    /// Sets the flags in both directions.
    private static func append(tcpState: UInt8?, flags: UInt8, mask: UInt8, to request: inout NetlinkMessage) {
        request.nest(Entry.Attribute.protocolInfo.rawValue | Entry.nested) { info in
            info.nest(1 | Entry.nested) { tcp in
                if let tcpState { tcp.attribute(1, tcpState) }
                for type: UInt16 in [4, 5] { tcp.attribute(type, bytes: [flags, mask]) }
            }
        }
    }

    /// Visits the entries with a mark.
    package static func walk(mark: UInt32, mask: UInt32, _ body: (TrackedConnection) -> Void) throws {
        var request = Entry.message(Entry.get, family: 0)
        request.attribute(Entry.Attribute.mark.rawValue, mark.bigEndian)
        request.attribute(Entry.Attribute.markMask.rawValue, mask.bigEndian)
        try Entry.dumpSocket().walk(request, "list tracked connections") { if let entry = Entry($0) { body(entry) } }
    }

    /// - Parameter seconds: in the order of the protocol's `CTA_TIMEOUT_*`.
    package func setTimeouts(_ name: String, _ family: AddressFamily, ipProtocol: UInt8, seconds: [UInt32]) throws {
        var request = NetlinkMessage(type: Self.setTimeouts, flags: 0x500)  // NLM_F_CREATE | NLM_F_REPLACE
        request.append(UInt32(0))
        request.attribute(1, name)
        request.attribute(2, UInt16(Self.number(family)).bigEndian)
        request.attribute(3, ipProtocol)
        request.nest(4 | Entry.nested) { data in
            for (type, value) in zip(UInt16(1)..., seconds) { data.attribute(type, value.bigEndian) }
        }
        try socket.request(&request, "set the timeouts \(name)")
    }

    package func removeTimeouts(_ name: String) throws {
        var request = Entry.message(Self.deleteTimeouts, family: 0)
        request.attribute(1, name)
        try socket.request(&request, "remove the timeouts \(name)")
    }

    private static func number(_ family: AddressFamily) -> UInt8 { UInt8(family == .ipv4 ? AF_INET : AF_INET6) }

    private static func request(_ type: UInt16, _ tuple: ConnectionTuple, _ zone: UInt16) -> NetlinkMessage {
        var request = Entry.message(type, family: number(tuple.family))
        append(tuple, as: .original, to: &request)
        if zone != 0 { request.attribute(Entry.Attribute.zone.rawValue, zone.bigEndian) }
        return request
    }

    private static func append(
        _ tuple: ConnectionTuple, as direction: Entry.Attribute, zone: UInt16 = 0, to request: inout NetlinkMessage
    ) {
        let source: UInt16 = tuple.family == .ipv4 ? 1 : 3
        request.nest(direction.rawValue | Entry.nested) { parts in
            if zone != 0 { parts.attribute(3, zone.bigEndian) }
            parts.nest(1 | Entry.nested) { addresses in
                addresses.attribute(source, bytes: tuple.source.bytes)
                addresses.attribute(source + 1, bytes: tuple.destination.bytes)
            }
            parts.nest(2 | Entry.nested) { ports in
                ports.attribute(1, tuple.ipProtocol)
                ports.attribute(2, tuple.sourcePort.bigEndian)
                ports.attribute(3, tuple.destinationPort.bigEndian)
            }
        }
    }
}
