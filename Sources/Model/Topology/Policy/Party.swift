// SPDX-License-Identifier: Apache-2.0
import Fields
import Wire

/// One end of the connections that a question or an expectation is about.
package enum Party: Hashable, Sendable {
    case anything
    /// All that is behind uplinks, ways out, cables and gateways. For a tenant, also all other tenants.
    case outside
    case network(Prefix)
    case port(PortPath)
    /// The ports of a bridge.
    case device(DevicePath)
    /// The ports in a security group.
    case group(DevicePath)

    /// The parties that need no names of a topology.
    init?(unnamed text: String) {
        if text == "outside" {
            self = .outside
        } else if let network = IPAddress(text).map({ Prefix($0) }) ?? (try? Prefix(parsing: text)) {
            self = .network(network)
        } else {
            return nil
        }
    }

    package var tenant: String? {
        switch self {
        case .anything, .outside, .network: nil
        case .port(let path): path.device.tenant
        case .device(let path), .group(let path): path.tenant
        }
    }
}

/// The reason why a short name can't be used.
package struct NameProblem: ExplainedError, Sendable {
    package var isAmbiguous: Bool
    package var problem: Problem

    package var explanation: Explanation { problem.explanation }
}

/// Short names: leading parts may be left out where the rest is unique.
extension Topology {
    /// - Parameter tenant: the only one whose names count.
    package func port(named name: String, of tenant: String?) throws(NameProblem) -> Port {
        if let port = PortPath(name).flatMap({ ports[$0] }),
            tenant ?? port.path.device.tenant == port.path.device.tenant
        {
            return port
        }
        let last = String(name.split(separator: "/").last ?? "")
        let all = ports.values.filter {
            $0.path.name == last && tenant ?? $0.path.device.tenant == $0.path.device.tenant
        }
        // Links are named after the devices that they lead to, and machines often are, too.
        if let machine = try? Self.one(name, "port", all.filter { $0.peer == nil }.map { ("\($0.path)", $0) }) {
            return machine
        }
        do { return try Self.one(name, "port", all.map { ("\($0.path)", $0) }) } catch {
            throw explained(error, name: name, tenant: tenant)
        }
    }

    package func party(named name: String, of tenant: String?) throws(NameProblem) -> Party {
        if let party = Party(unnamed: name) { return party }
        func own(_ all: [(String, Party)]) -> [(String, Party)] {
            all.filter { tenant == nil || $0.1.tenant == tenant }
        }
        if name.hasPrefix("group ") {
            return try Self.one(
                String(name.dropFirst(6)), "security group", own(securityGroups.keys.map { ("\($0)", .group($0)) }))
        }
        if let port = PortPath(name).flatMap({ ports[$0] }), port.peer == nil,
            tenant ?? port.path.device.tenant == port.path.device.tenant
        {
            return .port(port.path)
        }
        let devices = bridges.keys.map { ("\($0)", Party.device($0)) }
        let all = own(devices + ports.values.filter { $0.peer == nil }.map { ("\($0.path)", .port($0.path)) })
        do { return try Self.one(name, "port, bridge or address", all) } catch {
            throw explained(error, name: name, tenant: tenant)
        }
    }

    /// Says so if a name is unknown because its workload isn't running.
    private func explained(_ error: NameProblem, name: String, tenant: String?) -> NameProblem {
        guard !error.isAmbiguous, let problem = stoppedWorkload(named: name, of: tenant) else { return error }
        return NameProblem(isAmbiguous: false, problem: problem)
    }

    /// The reason why a declared workload has no port. Patterns don't count: they match typos too.
    package func stoppedWorkload(named name: String, of tenant: String?) -> Problem? {
        let end = "/" + name.lowercased()
        let declaring = bridges.values.filter { bridge in
            tenant ?? bridge.path.tenant == bridge.path.tenant
                && bridge.workloads.contains { !$0.isPattern && "/\(bridge.path)/\($0.name)".hasSuffix(end) }
        }
        return declaring.map(\.path).min().map { bridge in
            Problem(
                name, "is declared on \(bridge), but isn't running, and so has no port",
                remedy: "start it, or review its settings: selvage describe bridge \(bridge)")
        }
    }

    private static func one<Thing>(_ name: String, _ kind: String, _ all: [(name: String, thing: Thing)])
        throws(NameProblem) -> Thing
    {
        if let whole = all.first(where: { $0.name == name }) { return whole.thing }
        let end = "/" + name
        let found = all.filter { $0.name.hasSuffix(end) }
        if found.count == 1 { return found[0].thing }
        if found.isEmpty {
            throw NameProblem(
                isAmbiguous: false, problem: Problem(name, "no such \(kind)", remedy: "selvage topology lists them"))
        }
        let some = found.map(\.name).sorted().prefix(4).joined(separator: " or ")
        throw NameProblem(
            isAmbiguous: true,
            problem: Problem(
                name, "is ambiguous and matches \(found.count) names", remedy: "use a longer name, such as \(some)"))
    }
}
