// SPDX-License-Identifier: Apache-2.0
import Answers
import Topology
import Wire

extension ObserveAnswer {
    private struct Edge: Hashable {
        var from: String
        var to: String
        var ipProtocol: String?
        var port: UInt16?
        var verdict: String
    }

    private static let domainRole = "domain:"
    private static let maxDomains = 20

    /// Keeps the busiest DNS names as nodes of their own. Call this with the sums of all hosts.
    mutating func mergeQuietDomains() {
        var packets: [String: UInt64] = [:]
        for item in items {
            guard let role = item.what.toRole, role.hasPrefix(Self.domainRole) else { continue }
            packets[role, default: 0] &+= item.amount.packets
        }
        let quiet = Set(
            packets.sorted { ($1.value, $0.key) < ($0.value, $1.key) }.dropFirst(Self.maxDomains).map(\.key))
        for (place, item) in items.enumerated() where item.what.toRole.map(quiet.contains) == true {
            let isStoppedEarly = item.what.verdict == "dropped" && (item.what.to ?? item.what.from) == item.what.from
            items[place].what.toRole = isStoppedEarly ? "blocked:" : "outside:"
        }
    }

    /// Sums up the items by the roles of their ends, by service and by verdict. Each sum keeps its latest item as a sample.
    mutating func groupByRole(in topology: Topology) {
        var roles: [String?: String] = [:]
        func role(_ port: String?) -> String {
            if let known = roles[port] { return known }
            let role = topology.role(ofPort: port)
            roles[port] = role
            return role
        }
        var edges: [Edge: Sighting] = [:]
        for var item in items {
            let what = item.what
            // Every workload sends router solicitations and multicast reports, even on a bridge that drops them.
            if what.destination.flatMap({ IPAddress($0) })?.isMulticast == true { continue }
            // Without tracking, a UDP reply looks like a new connection to the client's port.
            if what.verdict == "passed", what.protocol == "udp", what.port ?? 0 >= 32_768 { continue }
            let isStoppedEarly = what.verdict == "dropped" && (what.to == nil || what.to == what.from)
            var server = what.toRole ?? (isStoppedEarly ? "blocked:" : role(what.to))
            if what.toRole == nil, isStoppedEarly || server == "outside:", let name = what.query ?? what.domain {
                server = Self.domainRole + name
            }
            let edge = Edge(
                from: what.fromRole ?? role(what.from), to: server,
                ipProtocol: what.protocol, port: what.port, verdict: what.verdict)
            item.what.fromRole = edge.from
            item.what.toRole = edge.to
            if let other = edges[edge] {
                let sum = other.amount + item.amount
                let first = min(other.first, item.first)
                if other.last > item.last { item = other }
                item.amount = sum
                item.first = first
            }
            edges[edge] = item
        }
        items = Array(edges.values)
    }
}

extension Topology {
    /// The node of the service map that a port belongs to, as `KIND:NAME`.
    func role(ofPort name: String?) -> String {
        guard let path = name.flatMap({ PortPath($0) }), bridges[path.device] != nil else { return "outside:" }
        guard let port = ports[path] else { return "bridge:\(path.device)" }
        if let origin = port.ownership.origin, origin.hasPrefix("pod:") {
            return "workload:" + Self.workload(ofPod: origin.dropFirst(4))
        }
        if port.owner == Port.attachmentOwner { return "hosts:" }
        guard port.isOfWorkload else { return "outside:" }
        let groups = security(of: port).sorted().joined(separator: "+")
        return groups.isEmpty ? "bridge:\(path.device)" : "group:\(path.device.tenant)/\(groups)"
    }

    /// Removes the suffixes that Kubernetes' controllers give their pods: an ordinal, or random letters without vowels.
    private static func workload(ofPod pod: Substring) -> String {
        func isRandom(_ part: Substring) -> Bool { part.allSatisfy("bcdfghjklmnpqrstvwxz2456789".contains) }
        var parts = pod.split(separator: "-", omittingEmptySubsequences: false)
        guard parts.count > 1, let last = parts.last else { return String(pod) }
        if last.count == 5, isRandom(last) {
            parts.removeLast()
            if parts.count > 1, let hash = parts.last, (8...10).contains(hash.count),
                isRandom(hash) || hash.allSatisfy(\.isNumber)
            {
                parts.removeLast()
            }
        } else if last.allSatisfy(\.isNumber) {
            parts.removeLast()
        }
        return parts.joined(separator: "-")
    }
}
