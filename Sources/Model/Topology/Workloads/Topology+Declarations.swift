// SPDX-License-Identifier: Apache-2.0
import Fields
import Wire

extension Topology {
    /// Whether a port may be missing because its workload isn't running.
    package func isDeclared(_ path: PortPath) -> Bool { bridges[path.device]?.declares(path.name) == true }

    /// The declared addresses of a port, unless another port has one of them, such as the same guest's first NIC.
    package func freeDeclaredAddresses(of port: Port) -> [InterfaceAddress] {
        let declared = bridges[port.path.device]?.declarations(for: port).compactMap(\.addresses).last ?? []
        if declared.allSatisfy(port.addresses.contains) { return declared }
        let wanted = Set(declared.map(\.address))
        let isTaken = ports.ports(of: port.path.device).contains { other in
            other.path != port.path && other.addresses.contains { wanted.contains($0.address) }
        }
        return isTaken ? [] : declared
    }

    /// The declaration that holds a user's changes of a port. It applies to no other workload that exists now.
    package func declarationName(for port: Port) -> String {
        let name = port.declaredName
        let isShared = ports.ports(of: port.path.device).contains {
            $0.path != port.path && $0.takesDeclarations && $0.guest?.deletedAt == nil && $0.declaredName == name
        }
        let bridge = bridges[port.path.device]
        if isShared || bridge?.declaration(named: port.qualifiedName) != nil { return port.qualifiedName }
        // Whoever may create a guest chooses its name, so a later guest inherits settings only if an operator declared that name.
        return port.guest == nil || bridge?.declaration(named: name) != nil ? name : port.qualifiedName
    }

    /// For exports: adds an empty declaration for each port that the export lacks, although rules, mirrors or expectations name
    /// it. Another cluster would take such a name for a mistake.
    package func declaringNamedWorkloads() -> Topology {
        var topology = self
        for path in namedPorts where ports[path]?.takesDeclarations ?? true && !topology.isDeclared(path) {
            guard bridges[path.device]?.manager == nil,
                topology.bridges[path.device]?.workloads.count ?? .max < WorkloadSettings.maxPerBridge
            else { continue }
            topology.bridges[path.device]?.setDeclaration(WorkloadSettings(name: path.name.lowercased()))
        }
        return topology
    }

    private var namedPorts: [PortPath] {
        func named(by conditions: [Condition], of tenant: String) -> [PortPath] {
            conditions.flatMap { [$0.inPorts, $0.outPorts] }.flatMap { $0?.value ?? [] }.compactMap {
                PortPath("\(tenant)/\($0)")
            }
        }
        var found = chains.values.flatMap { named(by: $0.rules.map(\.condition), of: $0.path.tenant) }
        found += routers.values.flatMap { named(by: $0.translation.rules.map(\.condition), of: $0.path.tenant) }
        found += mirrors.values.flatMap { $0.sources.compactMap($0.port) }.filter { ports[$0] != nil }
        for tenant in keys(of: Expectations.kind).map(\.path.tenant) {
            let claims = (expectations(of: tenant)?.claims ?? []).compactMap { Claim($0, in: tenant) }
            for party in Set(claims.flatMap { [$0.from, $0.to] }) {
                if case .port(let path) = party { found.append(path) }
                guard case .device(let short) = party, bridges[short] == nil else { continue }
                // The bridge of a stopped container is unknown, and any will do.
                let own = bridges.keys.filter { $0.tenant == tenant }.sorted().map {
                    PortPath(device: $0, name: short.name)
                }
                found += (own.first { ports[$0] != nil || isDeclared($0) } ?? own.first).map { [$0] } ?? []
            }
        }
        return found
    }

    func checkDeclarations(of bridge: Bridge, _ found: inout [Problem]) {
        guard bridge.workloads.count <= WorkloadSettings.maxPerBridge else {
            return found.add(
                bridge.path, "has more than \(WorkloadSettings.maxPerBridge) entries in workloads",
                remedy: "remove those of former workloads, or use patterns such as web-*")
        }
        var names: Set<String> = []
        var holders: [IPAddress: String] = [:]
        for declaration in bridge.workloads {
            func problem(_ reason: String, _ remedy: String) {
                found.add("\(bridge.path) workload \(declaration.name)", reason, remedy: remedy)
            }
            if !names.insert(declaration.name).inserted { problem("appears twice", "names ignore case") }
            if declaration.isPattern, declaration.addresses != nil {
                problem("is a pattern, but has an address", "declare the address under the workload's full name")
            }
            if declaration.addresses?.count ?? 0 > Topology.addressesPerPort {
                problem("has more than \(Topology.addressesPerPort) addresses", "remove some")
            }
            // A port with these settings must be valid, or the workload couldn't start.
            var port = Port(path: PortPath(device: bridge.path, name: "workload"), kind: .bridge)
            for setting in WorkloadSetting.all { setting.give(declaration, &port) }
            var own: [Problem] = []
            checkReferences(of: port, &own)
            if declaration.security == nil { port.security = ["inherited"] }
            checkSecurity(of: port, &own)
            check(port.quality, of: port, &own)
            for address in declaration.addresses ?? [] {
                checkAddress(address, port, &own)
                if let other = holders.updateValue(declaration.name, forKey: address.address) {
                    problem("\(address.address) is already declared for \(other)", "choose another address")
                }
            }
            for each in own { problem(each.reason, each.remedy) }
        }
    }
}
