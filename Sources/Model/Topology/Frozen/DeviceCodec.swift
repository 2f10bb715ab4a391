// SPDX-License-Identifier: Apache-2.0
import Fields
import Wire

extension ByteWriter {
    mutating func path(_ path: DevicePath) {
        text(path.tenant)
        text(path.name)
    }

    mutating func path(_ path: PortPath) {
        self.path(path.device)
        text(path.name)
    }

    mutating func route(_ route: Route) {
        prefix(route.destination)
        flag(route.source != nil)
        if let source = route.source { prefix(source) }
        number(route.weight)
        switch route.nextHop {
        case .gateway(let gateway, let port):
            number(UInt8(1))
            address(gateway)
            flag(port != nil)
            if let port { path(port) }
        case .port(let port):
            number(UInt8(2))
            path(port)
        case .blackhole: number(UInt8(3))
        case .reject: number(UInt8(4))
        }
    }

    mutating func port(_ port: Port) {
        path(port.path)
        flag(port.kind == .router)
        flag(port.isEnabled)
        switch port.attachment {
        case .none: number(UInt8(0))
        case .exterior(let host, let interface):
            number(UInt8(1))
            text(host)
            text(interface)
        case .peer(let other):
            number(UInt8(2))
            path(other)
        }
        number(port.mac.bits)
        count(port.addresses.count)
        for address in port.addresses { interface(address) }
        switch port.vlan {
        case .access(let id):
            number(UInt8(0))
            number(id)
        case .trunk(let allowed, let native):
            number(UInt8(1))
            flag(allowed != nil)
            if let allowed { list(allowed.sorted()) { $0.number($1) } }
            flag(native != nil)
            if let native { number(native) }
        }
        number(port.tunnelKey)
    }
}

extension ByteReader {
    mutating func name() throws(MalformedBytes) -> String {
        let name = try text()
        guard isValidName(name) else { throw MalformedBytes("an invalid object name") }
        return name
    }

    mutating func count16() throws(MalformedBytes) -> Int {
        let value = try longCount()
        guard value <= 0xffff else { throw MalformedBytes("a number that is too large") }
        return Int(value)
    }

    mutating func devicePath() throws(MalformedBytes) -> DevicePath {
        DevicePath(tenant: try name(), name: try name())
    }

    mutating func portPath() throws(MalformedBytes) -> PortPath {
        PortPath(device: try devicePath(), name: try name())
    }

    mutating func route() throws(MalformedBytes) -> Route {
        let destination = try prefix()
        let source = try flag() ? try prefix() : nil
        let weight: UInt16 = try number()
        let nextHop: NextHop
        switch try number(UInt8.self) {
        case 1: nextHop = .gateway(try address(), port: try flag() ? try portPath() : nil)
        case 2: nextHop = .port(try portPath())
        case 3: nextHop = .blackhole
        case 4: nextHop = .reject
        case let code: throw MalformedBytes("a next hop of kind \(code), which a later version wrote")
        }
        return Route(destination: destination, source: source, weight: weight, nextHop: nextHop)
    }

    mutating func port() throws(MalformedBytes) -> Port {
        // Passing the MAC avoids deriving one from the name.
        var port = Port(path: try portPath(), kind: try flag() ? .router : .bridge, mac: .zero)
        port.isEnabled = try flag()
        switch try number(UInt8.self) {
        case 0: break
        case 1: port.attachment = .exterior(host: try name(), interface: try text())
        case 2: port.attachment = .peer(try portPath())
        case let code: throw MalformedBytes("a port with attachment type \(code), which a later version wrote")
        }
        port.mac = MACAddress(bits: try number(UInt64.self) & 0xffff_ffff_ffff)
        // Each node reads each change of a port, and `list` would run unspecialized.
        port.addresses = try (0..<count()).map { _ throws(MalformedBytes) in try interface() }
        switch try number(UInt8.self) {
        case 0: port.vlan = .access(try number())
        case 1:
            var allowed: Set<UInt16>?
            if try flag() {
                allowed = Set(try list { reader throws(MalformedBytes) in try reader.number(UInt16.self) })
            }
            port.vlan = .trunk(allowed: allowed, native: try flag() ? try number() : nil)
        case let code: throw MalformedBytes("a port with VLANs of kind \(code), which a later version wrote")
        }
        port.tunnelKey = try number()
        return port
    }
}
