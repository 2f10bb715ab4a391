// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

extension TopologyEdit {
    /// Sets the published ports of a bound port. Takes them from machines that are gone.
    package mutating func publish(_ wanted: [PublishedPort], by port: inout Port, isPresent: (String) -> Bool) throws {
        port.published = wanted
        guard let host = port.host, !wanted.isEmpty else { return }
        let bridge = port.path.device
        let others = topology.ports(on: host) { $0.path != port.path && !$0.published.isEmpty }
        let siblings = others.filter { port.container != nil && $0.container == port.container }.map(\.path)
        // Runtimes connect a container's networks one by one, so a later one may be able to publish.
        let candidates = port.container == nil ? [bridge] : topology.bridges.keys.filter { $0.tenant == bridge.tenant }
        guard
            !siblings.isEmpty
                || candidates.contains(where: {
                    topology.isAttached(host, to: $0) || topology.outsideRouter(of: $0) != nil
                })
        else {
            throw MachineError(
                .invalid, host, "can't publish ports without a route to \(bridge)", PublishedPort.remedy(in: bridge))
        }
        let ranges = wanted.joinedToRanges
        for var other in others where !siblings.contains(other.path) {
            guard let clash = other.published.joinedToRanges.first(where: { ranges.contains(where: $0.overlaps) })
            else { continue }
            if isPresent(other.interface ?? "") {
                throw MachineError(
                    .inUse, "\(clash) of \(host)", "is already forwarded to \(other.path)", "publish another port")
            }
            other.published = []
            put(other)
        }
    }
}

extension Topology {
    /// Whether a bound port publishes by a way out. Its clients keep their addresses, so answers take the default route.
    package func needsDefaultRoute(toPublish port: Port) -> Bool {
        outsideRouter(of: port.path.device) != nil && !isAttached(port.host ?? "", to: port.path.device)
    }

    package func isAttached(_ host: String, to bridge: DevicePath) -> Bool {
        port(at: HostInterface(host: host, interface: HostLeg(bridge).boundInterface)) != nil
    }
}

extension PublishedPort {
    /// The remedy for a bridge whose machines a host can't reach.
    package static func remedy(in bridge: DevicePath) -> String {
        """
        set outside: hosts on its router, or run selvage attach \(bridge) there; to publish through another podman \
        network, create this one with publish=false
        """
    }
}
