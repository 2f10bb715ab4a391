// SPDX-License-Identifier: Apache-2.0
import Wire

extension ByteWriter {
    mutating func advertised(_ list: [AdvertisedPrefix]) {
        self.list(list) { out, one in
            out.prefix(one.prefix)
            out.flag(one.isRouted)
            out.list(one.nameServers) { $0.address($1) }
            out.list(one.search) { $0.text($1) }
            out.optional(one.mtu) { $0.count($1) }
            out.number(one.lifetime)
        }
    }
}

extension ByteReader {
    mutating func advertised() throws(MalformedBytes) -> [AdvertisedPrefix] {
        try list { reader throws(MalformedBytes) in
            var one = AdvertisedPrefix(try reader.prefix())
            one.isRouted = try reader.flag()
            one.nameServers = try reader.list { reader throws(MalformedBytes) in try reader.address() }
            one.search = try reader.list { reader throws(MalformedBytes) in try reader.text() }
            one.mtu = try reader.flag() ? try reader.count16() : nil
            one.lifetime = try reader.number()
            return one
        }
    }
}

extension ByteWriter {
    /// - Parameter format: that of the bridge.
    mutating func names(_ service: NameService, format: UInt8) {
        text(service.domain)
        list(service.resolvers) { $0.address($1) }
        number(service.lifetime)
        if format > 5 { list(service.servers) { $0.address($1) } }
    }
}

extension ByteReader {
    mutating func names(format: UInt8) throws(MalformedBytes) -> NameService {
        var service = NameService(domain: try text())
        service.resolvers = try list { reader throws(MalformedBytes) in try reader.address() }
        service.lifetime = try number()
        if format > 5 {
            service.servers = try list { reader throws(MalformedBytes) in try reader.address() }
        }
        return service
    }
}

extension ByteWriter {
    mutating func multicast(_ service: MulticastService) {
        number(UInt8(service.asks ? 1 : 0) | (service.floodsUnknown ? 2 : 0))
    }
}

extension ByteReader {
    mutating func multicast() throws(MalformedBytes) -> MulticastService {
        let flags: UInt8 = try number()
        guard flags < 4 else { throw MalformedBytes("multicast flags \(flags), which a later version wrote") }
        var service = MulticastService()
        (service.asks, service.floodsUnknown) = (flags & 1 != 0, flags & 2 != 0)
        return service
    }
}

extension ByteWriter {
    mutating func direction(_ direction: Mirror.Direction) {
        number(UInt8(Mirror.Direction.allCases.firstIndex(of: direction) ?? 0))
    }

    mutating func mirror(_ mirror: Mirror, format: UInt8) {
        path(mirror.path)
        flag(mirror.isEnabled)
        list(mirror.sources.sorted()) { $0.text($1) }
        direction(mirror.direction)
        list(mirror.conditions) { $0.condition($1) }
        switch mirror.target {
        case .port(let path):
            number(UInt8(0))
            self.path(path)
        case .gre(let address, let key):
            number(UInt8(1))
            number(address.bits)
            number(key)
        case .erspan(let address, let session):
            number(UInt8(2))
            number(address.bits)
            number(session)
        case .capture: preconditionFailure("captures aren't stored")
        case .ipfix(let address, let port):
            number(UInt8(3))
            self.address(address)
            number(port)
        }
        number(mirror.length ?? 0)
        number(mirror.limit?.kilobits ?? 0)
        if format > 1 {
            number(mirror.sample ?? 0)
            number(mirror.times.idle)
            number(mirror.times.active)
        }
    }
}

extension ByteReader {
    mutating func direction() throws(MalformedBytes) -> Mirror.Direction {
        let number: UInt8 = try number()
        guard Int(number) < Mirror.Direction.allCases.count else { throw MalformedBytes("direction \(number)") }
        return Mirror.Direction.allCases[Int(number)]
    }

    mutating func mirror(format: UInt8) throws(MalformedBytes) -> Mirror {
        let name = try devicePath()
        let isEnabled = try flag()
        let sources = try list { reader throws(MalformedBytes) in try reader.text() }
        let direction = try direction()
        let conditions = try list { reader throws(MalformedBytes) in try reader.condition() }
        let kind: UInt8 = try number()
        let target: Mirror.Target
        switch kind {
        case 0: target = .port(try portPath())
        case 1: target = .gre(IPv4Address(bits: try number()), key: try number())
        case 2: target = .erspan(IPv4Address(bits: try number()), session: try number())
        case 3 where format > 1: target = .ipfix(try address(), port: try number())
        default: throw MalformedBytes("a mirror target of kind \(kind), which a later version wrote")
        }
        var mirror = Mirror(path: name, target: target)
        mirror.isEnabled = isEnabled
        mirror.sources = Set(sources)
        mirror.direction = direction
        mirror.conditions = conditions
        let length: UInt16 = try number()
        mirror.length = length == 0 ? nil : length
        let kilobits: UInt32 = try number()
        mirror.limit = kilobits == 0 ? nil : RateLimit(kilobits: kilobits)
        if format > 1 {
            let sample: UInt32 = try number()
            mirror.sample = sample == 0 ? nil : sample
            mirror.times.idle = try number()
            mirror.times.active = try number()
        }
        return mirror
    }
}

extension ByteWriter {
    mutating func quality(_ quality: PortQuality) {
        for limit in [quality.egress, quality.ingress] {
            optional(limit) { out, limit in
                out.number(limit.kilobits)
                out.optional(limit.burst) { $0.number($1) }
            }
        }
        optional(quality.dscp) { $0.number($1) }
    }
}

extension ByteReader {
    mutating func quality() throws(MalformedBytes) -> PortQuality {
        var quality = PortQuality()
        quality.egress = try limit()
        quality.ingress = try limit()
        quality.dscp = try flag() ? try number() : nil
        return quality
    }

    private mutating func limit() throws(MalformedBytes) -> RateLimit? {
        guard try flag() else { return nil }
        return RateLimit(kilobits: try number(), burst: try flag() ? try number() : nil)
    }
}

extension ByteWriter {
    mutating func services(_ services: [ServiceHop]) {
        list(services) { out, hop in
            out.path(hop.near)
            out.path(hop.far)
            out.number(hop.vlan)
            out.direction(hop.direction)
            out.list(hop.conditions) { $0.condition($1) }
            out.flag(hop.isOpen)
        }
    }
}

extension ByteReader {
    mutating func services() throws(MalformedBytes) -> [ServiceHop] {
        try list { reader throws(MalformedBytes) in
            var hop = ServiceHop(try reader.portPath())
            hop.far = try reader.portPath()
            hop.vlan = try reader.number()
            hop.direction = try reader.direction()
            hop.conditions = try reader.list { reader throws(MalformedBytes) in try reader.condition() }
            hop.isOpen = try reader.flag()
            return hop
        }
    }
}
