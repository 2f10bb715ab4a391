// SPDX-License-Identifier: Apache-2.0
import Answers
import Fabric
import Simulation
import Topology
import Wire

extension TraceDenial {
    /// Returns `nil` unless a new rule can help.
    ///
    /// - Parameters:
    ///   - request: the traced packet.
    ///   - port: the port where it entered.
    init?(_ verdict: Verdict, of request: ConnectionTuple, at port: PortPath, in topology: Topology) {
        guard verdict.drop == .filtered || verdict.drop == .filterRejected,
            let denial = verdict.trace.compactMap(\.denial).first
        else { return nil }
        self.init(denial, blockedName: verdict.blockedName, in: topology)
        let isOtherICMP =
            icmpType.map { ![ICMP.echoRequest, ICMPv6.echoRequest].map(UInt16.init).contains($0) } ?? false
        if isQuery == true || isOtherICMP { return }
        connection = Connection(request, at: port)
        if !denial.names.isEmpty { connection?.names = denial.names }
    }

    init?(_ denial: Denial, blockedName: String? = nil, in topology: Topology) {
        // Its owner would revert the edit.
        if denial.filter == .chain, topology.chains[denial.rule.listName.path]?.manager != nil { return nil }
        let tuple = denial.tuple
        self.init(
            list: "rules", objects: ["\(denial.rule.listName.path)"], rule: denial.rule.rule,
            protocol: IPProtocol.name(of: tuple.ipProtocol), source: "\(tuple.source)",
            destination: "\(tuple.destination)")
        switch tuple.ipProtocol {
        case IPProtocol.tcp, IPProtocol.udp, IPProtocol.sctp: port = tuple.destinationPort
        // Flow keys hold the ICMP type in place of the source port.
        case IPProtocol.icmp, IPProtocol.icmpv6: icmpType = tuple.sourcePort
        default: break
        }
        if let name = blockedName {
            guard DomainPattern(exactly: name) != nil else { return nil }
            (domain, isQuery) = (name, true)
        } else if let name = denial.names.compactMap(DomainPattern.init(exactly:)).min(),
            !topology.networksClosedToDomains(of: denial.rule.tenant).contains(where: { $0.contains(tuple.destination) }
            )
        {
            domain = name.description
        }
        guard case .securityGroups(let path, let isIngress) = denial.filter else { return }
        list = isIngress ? "in" : "out"
        if isIngress { domain = nil }
        objects = Self.groups(of: path, isIngress: isIngress, in: topology).map(\.description)
        if objects.isEmpty { return nil }
    }

    private static func groups(of path: PortPath, isIngress: Bool, in topology: Topology) -> [DevicePath] {
        guard let port = topology.ports[path] else { return [] }
        let tenant = path.device.tenant
        // A group's first `out` rule would block all other egress of its members.
        let groups = topology.security(of: port).map { DevicePath(tenant: tenant, name: $0) }
            .filter { topology.securityGroups[$0]?.manager == nil }
            .filter { isIngress || topology.securityGroups[$0]?.outward.isEmpty == false }
        guard groups.count > 1 else { return groups }
        var sizes: [String: Int] = [:]
        for bridge in topology.keys(of: Bridge.kind, tenant: tenant) {
            for name in topology.ports.ports(of: bridge.path).flatMap(topology.security) {
                sizes[name, default: 0] += 1
            }
        }
        return groups.sorted { (sizes[$0.name] ?? 0, $0) < (sizes[$1.name] ?? 0, $1) }
    }
}

extension TraceDenial.Connection {
    init(_ request: ConnectionTuple, at port: PortPath) {
        let hasPorts = [IPProtocol.tcp, IPProtocol.udp, IPProtocol.sctp].contains(request.ipProtocol)
        self.init(
            from: port.isOutside ? "\(port.device)/outside" : "\(port)",
            protocol: IPProtocol.name(of: request.ipProtocol),
            source: "\(request.source)", destination: "\(request.destination)",
            port: hasPorts ? request.destinationPort : nil)
    }
}
