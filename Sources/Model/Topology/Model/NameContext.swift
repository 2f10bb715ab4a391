// SPDX-License-Identifier: Apache-2.0
import Fields
import Wire

/// Resolves what a manifest may abbreviate: a port's bridge, and the prefix length of an address.
private final class NameContext {
    let topology: Topology
    let tenant: String
    lazy var bridges = topology.bridges.values.filter { $0.path.tenant == tenant }
    lazy var workloads = Dictionary(
        grouping: bridges.flatMap { topology.ports.ports(of: $0.path) }.filter { $0.peer == nil }.map(\.path),
        by: \.name)
    lazy var subnets = bridges.flatMap(\.subnets)

    init(_ topology: Topology, tenant: String) { (self.topology, self.tenant) = (topology, tenant) }
}

extension Reading {
    /// Lets `body` read abbreviations. The topology is released afterwards, so that changing it copies nothing.
    package func resolvingNames<Result>(of tenant: String, in topology: Topology, _ body: () throws -> Result) rethrows
        -> Result
    {
        guard dialect == .manifest, context == nil else { return try body() }
        context = NameContext(topology, tenant: tenant)
        defer { context = nil }
        return try body()
    }
}

extension Form<String> {
    /// A port of the same tenant.
    static let workload = scalar("bridge/port") { text, scope in
        if isLocalPort(text) { return text }
        guard let context = scope.reading.context as? NameContext else { return nil }
        let found = PortPath(text).map { [$0] } ?? context.workloads[text] ?? []
        if found.count > 1 {
            throw Mistake(
                "is the name of \(found.count) ports", "add the bridge, as in \(found.min()?.localName ?? "")")
        }
        if found.isEmpty { throw Mistake("is not a known port", "check the name, or write bridge/port") }
        return found.first { $0.device.tenant == context.tenant }?.localName
    } write: { name, _ in
        .string(name)
    }
}

extension Form<InterfaceAddress> {
    private static let maxSearchedSubnets = 1024

    /// An address without a prefix length gets that of its subnet: on the port's bridge, or for routers on any of the tenant's.
    static let portAddress = {
        var form = interfaceAddress
        form.read = { value, scope in
            guard let text = value.text, !text.utf8.contains(UInt8(ascii: "/")), let address = IPAddress(text),
                let context = scope.reading.context as? NameContext
            else { return interfaceAddress.read(value, scope) }
            let subnets =
                PortPath(scope.path).flatMap { context.topology.bridges[$0.device]?.subnets } ?? context.subnets
            let lengths = Set(subnets.prefix(maxSearchedSubnets).filter { $0.contains(address) }.map(\.length))
            if lengths.count == 1, let length = lengths.first { return InterfaceAddress(address, length: length) }
            let reason = lengths.isEmpty ? "no subnet of the bridge contains it" : "several subnets contain it"
            scope.mistake(
                value, "\(scope.key) \"\(text)\" has no prefix length, and \(reason)",
                "check the address, or write it like \(text)/\(address.family == .ipv4 ? 24 : 64)")
            return nil
        }
        return form
    }()
}
