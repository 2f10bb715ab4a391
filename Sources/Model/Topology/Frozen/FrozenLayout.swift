// SPDX-License-Identifier: Apache-2.0
import Wire

/// The bytes of object formats 1 to 14, in the log, the state and snapshots. Nothing in this folder ever changes: fixtures of
/// released versions hold it. Later fields and kinds are stored by their declarations, see `TopologyObject+Bytes.swift`.
///
/// The encoders stay because a node can go back to version 0.2.0 until the upgrade is finished, and that reads only these bytes.
protocol FrozenLayout: ObjectType {
    static var newestFormat: UInt8 { get }
    /// The oldest format that holds all frozen fields in use.
    var format: UInt8 { get }
    func encode(_ out: inout ByteWriter, format: UInt8)
    init(from reader: inout ByteReader, format: UInt8) throws(MalformedBytes)
}

extension FrozenLayout {
    static var newestFormat: UInt8 { 1 }
    var format: UInt8 { 1 }
}

extension Bridge: FrozenLayout {
    static let newestFormat: UInt8 = 6
    var format: UInt8 {
        if multicast != nil || names?.servers.isEmpty == false { return 6 }
        if names != nil || dhcp.contains(where: { $0.subnet.family == .ipv6 }) { return 5 }
        if !advertised.isEmpty { return 4 }
        if !dhcp.isEmpty { return 3 }
        return filters.isEmpty ? 1 : 2
    }

    func encode(_ out: inout ByteWriter, format: UInt8) {
        out.path(path)
        out.flag(isEnabled)
        out.list(subnets) { $0.prefix($1) }
        out.number(floodKey)
        if format > 1 { out.filters(filters) }
        if format > 2 { out.dhcp(dhcp) }
        if format > 3 { out.advertised(advertised) }
        if format > 4 {
            out.list(dhcp) { $0.flag($1.isStateless) }
            out.optional(names) { $0.names($1, format: format) }
        }
        if format > 5 { out.optional(multicast) { $0.multicast($1) } }
    }

    init(from reader: inout ByteReader, format: UInt8) throws(MalformedBytes) {
        var bridge = Bridge(path: try reader.devicePath())
        bridge.isEnabled = try reader.flag()
        bridge.subnets = try reader.list { reader throws(MalformedBytes) in try reader.prefix() }
        bridge.floodKey = try reader.number()
        if format > 1 { bridge.filters = try reader.filters() }
        if format > 2 { bridge.dhcp = try reader.dhcp() }
        if format > 3 { bridge.advertised = try reader.advertised() }
        if format > 4 {
            let flags = try reader.list { reader throws(MalformedBytes) in try reader.flag() }
            guard flags.count == bridge.dhcp.count else {
                throw MalformedBytes("a bridge with an inconsistent number of DHCP subnets")
            }
            for (place, flag) in flags.enumerated() { bridge.dhcp[place].isStateless = flag }
            bridge.names = try reader.flag() ? try reader.names(format: format) : nil
        }
        if format > 5 { bridge.multicast = try reader.flag() ? try reader.multicast() : nil }
        self = bridge
    }
}

extension Router: FrozenLayout {
    static let newestFormat: UInt8 = 13
    var format: UInt8 {
        if let bgp { return bgp.leaderless == BGPSpeaker.usualLeaderless ? 5 : 13 }
        if !translation.virtual.isEmpty { return 4 }
        if !translation.isEmpty { return 3 }
        return filters.isEmpty ? 1 : 2
    }

    func encode(_ out: inout ByteWriter, format: UInt8) {
        out.path(path)
        out.flag(isEnabled)
        out.list(routes) { $0.route($1) }
        if format > 1 { out.filters(filters) }
        if format > 2 { out.translation(translation) }
        if format > 3 { out.virtualAddresses(translation.virtual) }
        if format > 4 { out.optional(bgp) { $0.speaker($1, format: format) } }
    }

    init(from reader: inout ByteReader, format: UInt8) throws(MalformedBytes) {
        var router = Router(path: try reader.devicePath())
        router.isEnabled = try reader.flag()
        router.routes = try reader.list { reader throws(MalformedBytes) in try reader.route() }
        if format > 1 { router.filters = try reader.filters() }
        if format > 2 { router.translation = try reader.translation() }
        if format > 3 { router.translation.virtual = try reader.virtualAddresses() }
        if format > 4 { router.bgp = try reader.flag() ? try reader.speaker(format: format) : nil }
        self = router
    }
}

extension Port: FrozenLayout {
    static let newestFormat: UInt8 = 14
    var format: UInt8 {
        if learnedAt != nil || appliedBinding != nil { return 14 }
        if vxlan?.speaker != nil { return 12 }
        if let uplink, uplink.daemon != .bird { return 11 }
        if segment != nil || vxlan != nil { return 10 }
        if uplink != nil { return 9 }
        if quality.guarantee != nil { return 8 }
        if !services.isEmpty { return 7 }
        if !quality.isEmpty { return 5 }
        if !security.isEmpty || !allowed.isEmpty { return 3 }
        return filters.isEmpty && groups.isEmpty ? 1 : 2
    }

    func encode(_ out: inout ByteWriter, format: UInt8) {
        out.port(self)
        if format > 1 {
            out.filters(filters)
            out.list(groups.sorted()) { $0.text($1) }
        }
        if format > 2 {
            out.list(security.sorted()) { $0.text($1) }
            out.list(allowed.sorted()) { $0.allowed($1) }
        }
        if format > 4 { out.quality(quality) }
        if format > 6 { out.services(services) }
        if format > 7 { out.optional(quality.guarantee) { $0.number($1) } }
        if format > 8 { out.optional(uplink) { $0.uplink($1, format: format) } }
        if format > 9 {
            out.optional(segment) { out, segment in
                out.text(segment.name)
                out.number(segment.preference)
            }
            out.optional(vxlan) { out, end in
                out.number(end.identifier)
                out.list(end.remotes) { $0.number($1.bits) }
                out.optional(end.local) { $0.number($1.bits) }
                out.number(end.port)
                if format > 11 { out.optional(end.speaker) { $0.speaker($1) } }
            }
        }
        if format > 13 {
            out.optional(learnedAt) { $0.number($1) }
            out.optional(appliedBinding) { $0.binding($1) }
        }
    }

    init(from reader: inout ByteReader, format: UInt8) throws(MalformedBytes) {
        var port = try reader.port()
        if format > 1 {
            port.filters = try reader.filters()
            port.groups = Set(try reader.list { reader throws(MalformedBytes) in try reader.name() })
        }
        if format > 2 {
            port.security = Set(try reader.list { reader throws(MalformedBytes) in try reader.name() })
            port.allowed = Set(try reader.list { reader throws(MalformedBytes) in try reader.allowed() })
        }
        if format > 4 { port.quality = try reader.quality() }
        if format > 6 { port.services = try reader.services() }
        if format > 7 { port.quality.guarantee = try reader.flag() ? try reader.number() : nil }
        if format > 8 { port.uplink = try reader.flag() ? try reader.uplink(format: format) : nil }
        if format > 9 {
            if try reader.flag() {
                port.segment = EthernetSegment(name: try reader.name(), preference: try reader.number())
            }
            if try reader.flag() {
                let identifier: UInt32 = try reader.number()
                var end = VXLANEnd(
                    identifier: identifier,
                    remotes: try reader.list { reader throws(MalformedBytes) in
                        IPv4Address(bits: try reader.number())
                    })
                end.local = try reader.flag() ? IPv4Address(bits: try reader.number()) : nil
                end.port = try reader.number()
                if format > 11 { end.speaker = try reader.flag() ? try reader.evpnSpeaker() : nil }
                port.vxlan = end
            }
        }
        if format > 13 {
            port.learnedAt = try reader.flag() ? try reader.number() : nil
            port.appliedBinding = try reader.flag() ? try reader.binding() : nil
        }
        self = port
    }
}

extension Host: FrozenLayout {
    static let newestFormat: UInt8 = 2
    var format: UInt8 { rate == nil ? 1 : 2 }

    func encode(_ out: inout ByteWriter, format: UInt8) {
        out.text(name)
        out.list(tunnelAddresses.sorted { $0.key < $1.key }) { out, entry in
            out.text(entry.key)
            out.address(entry.value)
        }
        if format > 1 { out.optional(rate) { $0.number($1) } }
    }

    init(from reader: inout ByteReader, format: UInt8) throws(MalformedBytes) {
        var host = Host(name: try reader.name())
        for _ in 0..<(try reader.count()) { host.tunnelAddresses[try reader.name()] = try reader.address() }
        if format > 1 { host.rate = try reader.flag() ? try reader.number() : nil }
        self = host
    }
}

extension TunnelZone: FrozenLayout {
    func encode(_ out: inout ByteWriter, format: UInt8) {
        out.text(name)
        out.text(encapsulation.rawValue)
        out.count(underlayMTU)
    }

    init(from reader: inout ByteReader, format: UInt8) throws(MalformedBytes) {
        let name = try reader.name()
        guard let encapsulation = TunnelZone.Encapsulation(rawValue: try reader.text()) else {
            throw MalformedBytes("a tunnel of an unknown kind")
        }
        var zone = TunnelZone(name: name, encapsulation: encapsulation)
        zone.underlayMTU = try reader.count16()
        self = zone
    }
}

extension Chain: FrozenLayout {
    func encode(_ out: inout ByteWriter, format: UInt8) { out.chain(self) }

    init(from reader: inout ByteReader, format: UInt8) throws(MalformedBytes) { self = try reader.chain() }
}

extension PortGroup: FrozenLayout {
    static let newestFormat: UInt8 = 4
    var format: UInt8 { isStateful ? 4 : 1 }

    func encode(_ out: inout ByteWriter, format: UInt8) {
        out.path(path)
        if format > 3 { out.flag(isStateful) }
    }

    init(from reader: inout ByteReader, format: UInt8) throws(MalformedBytes) {
        var group = PortGroup(path: try reader.devicePath())
        if format > 3 { group.isStateful = try reader.flag() }
        self = group
    }
}

extension SecurityGroup: FrozenLayout {
    func encode(_ out: inout ByteWriter, format: UInt8) { out.securityGroup(self) }

    init(from reader: inout ByteReader, format: UInt8) throws(MalformedBytes) { self = try reader.securityGroup() }
}

extension Mirror: FrozenLayout {
    static let newestFormat: UInt8 = 2
    var format: UInt8 { target.isRecord || sample != nil ? 2 : 1 }

    func encode(_ out: inout ByteWriter, format: UInt8) { out.mirror(self, format: format) }

    init(from reader: inout ByteReader, format: UInt8) throws(MalformedBytes) {
        self = try reader.mirror(format: format)
    }
}

extension Pool: FrozenLayout {
    static let newestFormat: UInt8 = 14
    var format: UInt8 { !appliedStates.isEmpty ? 14 : monitor == nil ? 1 : 2 }

    func encode(_ out: inout ByteWriter, format: UInt8) {
        out.pool(self)
        if format > 13 {
            out.optional(monitor) { $0.monitor($1) }
            out.appliedStates(appliedStates)
        } else if let monitor {
            out.monitor(monitor)
        }
    }

    init(from reader: inout ByteReader, format: UInt8) throws(MalformedBytes) {
        var pool = try reader.pool()
        if format > 13 {
            pool.monitor = try reader.flag() ? try reader.monitor() : nil
            pool.appliedStates = try reader.appliedStates()
        } else if format > 1 {
            pool.monitor = try reader.monitor()
        }
        self = pool
    }
}

extension TenantSettings: FrozenLayout {
    func encode(_ out: inout ByteWriter, format: UInt8) { out.settings(self) }

    init(from reader: inout ByteReader, format: UInt8) throws(MalformedBytes) { self = try reader.settings() }
}

extension AddressGroup: FrozenLayout {
    func encode(_ out: inout ByteWriter, format: UInt8) {
        out.path(path)
        out.list(members.sorted()) { $0.prefix($1) }
    }

    init(from reader: inout ByteReader, format: UInt8) throws(MalformedBytes) {
        var group = AddressGroup(path: try reader.devicePath())
        group.members = Set(try reader.list { reader throws(MalformedBytes) in try reader.prefix() })
        self = group
    }
}
