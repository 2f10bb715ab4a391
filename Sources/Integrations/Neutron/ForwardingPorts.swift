// SPDX-License-Identifier: Apache-2.0
import Fields
import Topology

/// The ports whose interfaces work, as their hosts report it.
package struct ForwardingPorts: Sendable {
    /// The hosts of each such port, by its name. A port has two while its machine migrates.
    package var hosts: [String: [String]] = [:]
    /// Hosts that live but didn't answer. Their flows go on while a node restarts.
    package var silent: [String] = []

    package init() {}

    /// The hosts that have OpenStack's ports, or await one.
    package static func hosts(in topology: Topology) -> Set<String> {
        Set(ports(in: topology).flatMap { [$0.host, $0.next?.host] }.compactMap(\.self))
    }

    private static func ports(in topology: Topology) -> [Port] {
        topology.bridges.keys.filter { $0.tenant == NeutronResource.tenant }.flatMap(topology.ports(of:))
    }

    func isActive(_ port: Port, in topology: Topology) -> Bool {
        guard port.isEnabled, topology.bridges[port.path.device]?.isEnabled == true else { return false }
        guard let peer = port.peer else { return hosts["\(port.path)"] != nil || silent.contains(port.host ?? "") }
        // Clients wait for the port of a disabled router too, and tempest demands that.
        return topology.ports[peer]?.isEnabled == true
    }

    /// The answer to the driver: the hosts of each active port by its id. Ports of routers have none.
    func report(in topology: Topology) -> Value {
        let active = Self.ports(in: topology).filter { isActive($0, in: topology) }.map {
            Value.Member($0.path.name, .array((hosts["\($0.path)"] ?? []).map(Value.string)))
        }
        return ["active": Value(.object(active)), "silent": .array(silent.map(Value.string))]
    }
}
