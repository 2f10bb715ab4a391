// SPDX-License-Identifier: Apache-2.0
import HashTreeCollections
import Topology
import Wire

/// Security groups, compiled to chains. Each group has two: one for packets that its machines receive, one for those that they
/// send. Ports with the same set of groups share two more, which evaluate the groups' chains in turn. So a changed rule compiles
/// one chain, and a port that joins or leaves compiles none.
///
/// Rules for received packets recognize other groups by the port where a packet entered the network, even if its source was
/// translated since. Rules for sent packets recognize them by the addresses of their machines.
struct SecurityTables: Sendable {
    var groups = NamedTable<SecurityGroup>()
    /// Chains of each group.
    var ofGroup: [DevicePath: (inward: Int32, outward: Int32)] = [:]
    /// Chains of each set of groups. Groups are sorted by name.
    var ofSet: [[DevicePath]: (inward: Int32, outward: Int32)] = [:]
    /// Addresses of the machines in a group, by port. Only for groups that rules for sent packets refer to.
    var members: [DevicePath: [PortPath: Set<Prefix>]] = [:]
}

extension PolicyTables {
    /// The address group with the addresses of a security group's machines. Its name contains spaces, which users' names can't.
    static func membersPath(_ group: DevicePath) -> DevicePath {
        DevicePath(tenant: group.tenant, name: "members of \(group.name)")
    }

    /// Compiles groups that are new or changed.
    mutating func updateSecurity(_ topology: Topology, _ changed: Set<DevicePath>) {
        security.groups = topology.securityGroups
        let changed = changed.sorted()
        for path in changed where security.groups[path] == nil { forget(path) }
        for path in changed where security.groups[path] != nil && security.ofGroup[path] == nil {
            security.ofGroup[path] = (reserveChain(), reserveChain())
        }
        for path in changed {
            guard let group = security.groups[path] else { continue }
            for rule in group.outward {
                if case .group(let name) = rule.remote {
                    needMembers(of: DevicePath(tenant: path.tenant, name: name), topology)
                }
            }
            compile(group)
            for set in security.ofSet.keys where set.contains(path) { compile(set: set) }
        }
    }

    private mutating func forget(_ path: DevicePath) {
        security.ofGroup[path] = nil
        security.members[path] = nil
        indexOfGroup[PolicyTables.membersPath(path)] = nil
        // No port is in the group, or it couldn't have been removed. So no port uses these sets.
        for set in security.ofSet.keys where set.contains(path) { security.ofSet[set] = nil }
    }

    private mutating func compile(_ group: SecurityGroup) {
        guard let place = security.ofGroup[group.path] else { return }
        let tenant = group.path.tenant
        for (index, rules, isInward) in [(place.inward, group.inward, true), (place.outward, group.outward, false)] {
            let lines = rules.enumerated().map { number, rule in
                var condition = rule.condition(isInward: isInward) { name in
                    PolicyTables.membersPath(DevicePath(tenant: tenant, name: name)).name
                }
                // Replies were accepted before, so rules only decide about new connections.
                condition.states = [.new]
                return ChainSource.Line(place: number, condition: condition, action: .accept, target: -1)
            }
            let source = ChainSource(group.path, lines) { indexOfGroup[DevicePath(tenant: tenant, name: $0)] ?? -1 }
            let names = rules.map {
                SecurityRuleLabel(
                    id: $0.id, text: ReleasedText.securityRule("\($0)", isIngress: isInward), isBuiltIn: false,
                    domains: $0.domains)
            }
            put(ChainProgram(source, tag: .portGroup(group.path), kind: .security(names)), at: index)
        }
    }

    // MARK: - Ports

    /// Chains for packets that the machine of a port receives and sends.
    mutating func security(of names: Set<String>, tenant: String) -> (inward: Int32, outward: Int32) {
        let set = names.sorted().map { DevicePath(tenant: tenant, name: $0) }
        if let known = security.ofSet[set] { return known }
        let place = (inward: self.reserveChain(), outward: self.reserveChain())
        security.ofSet[set] = place
        compile(set: set)
        return place
    }

    /// Packets that every machine in a group may receive or send: neighbor discovery, multicast membership, DHCP and replies.
    private static func basics(isInward: Bool) -> [(name: String, condition: Condition)] {
        var list: [(name: String, condition: Condition)] = []
        func add(_ name: String, _ change: (inout Condition) -> Void) {
            var condition = Condition()
            change(&condition)
            list.append((name, condition))
        }
        add("arp") { $0.etherType = Match(EtherType.arp) }
        // Multicast listeners, routers and neighbors (RFC 2710, 3810, 4861). Messages that machines must not send are dropped at
        // the sender's port.
        for type in [130, 131, 132, 133, 134, 135, 136, 137, 143] as [UInt8] {
            add("nd") {
                $0.ipProtocol = Match(IPProtocol.icmpv6)
                $0.icmp = Match(ICMPMatch(type: type))
            }
        }
        add("igmp") { $0.ipProtocol = Match(GroupMessage.igmp) }
        for (client, server) in [(68, 67), (546, 547)] as [(UInt16, UInt16)] {
            add("dhcp") {
                $0.ipProtocol = Match(IPProtocol.udp)
                let (from, to) = isInward ? (server, client) : (client, server)
                $0.sourcePorts = Match([PortRange(from, from)])
                $0.destinationPorts = Match([PortRange(to, to)])
            }
        }
        add("answers") { $0.states = [.established, .related] }
        return list
    }

    private mutating func compile(set: [DevicePath]) {
        guard let place = security.ofSet[set], let first = set.first else { return }
        for (index, isInward) in [(place.inward, true), (place.outward, false)] {
            var lines: [ChainSource.Line] = []
            var names: [SecurityRuleLabel] = []
            func add(
                _ id: String, _ text: String, _ condition: Condition, _ action: ChainEntry.Action, _ target: Int32 = -1
            ) {
                lines.append(.init(place: lines.count, condition: condition, action: action, target: target))
                names.append(SecurityRuleLabel(id: id, text: text, isBuiltIn: true))
            }
            for (name, condition) in PolicyTables.basics(isInward: isInward) {
                add(name, "accept", condition, .accept)
            }
            let groups = set.compactMap { security.groups[$0] }
            if !isInward, groups.allSatisfy(\.outward.isEmpty) {
                var invalid = Condition()
                invalid.states = [.invalid]
                add("invalid", "drop, invalid connection state", invalid, .drop)
                add("rest", "accept, its groups allow all outbound traffic", Condition(), .accept)
            } else {
                for group in groups {
                    guard let chain = security.ofGroup[group.path] else { continue }
                    add(
                        "group \(group.path.name)", "evaluate its rules", Condition(), .jump,
                        isInward ? chain.inward : chain.outward)
                }
                add("rest", ReleasedText.defaultDeny(isIngress: isInward), Condition(), .drop)
            }
            let title = set.map(\.name).joined(separator: ", ")
            let path = DevicePath(tenant: first.tenant, name: title)
            let source = ChainSource(path, lines) { _ in -1 }
            put(ChainProgram(source, tag: .portGroup(first), kind: .security(names)), at: index)
        }
    }

    // MARK: - Addresses of machines

    private mutating func needMembers(of group: DevicePath, _ topology: Topology) {
        guard security.members[group] == nil else { return }
        var members: [PortPath: Set<Prefix>] = [:]
        for port in topology.ports.values where port.path.device.tenant == group.tenant {
            if port.security.contains(group.name) {
                let leased = topology.assumptions.leased[port.path] ?? []
                members[port.path] = PolicyTables.addresses(of: port).filter {
                    !leased.contains($0.address) && (leased.isEmpty || $0.length > 0)
                }
            }
        }
        security.members[group] = members
        compileMembers(of: group)
    }

    private static func addresses(of port: Port) -> Set<Prefix> {
        Set(port.addresses.map { Prefix($0.address, length: $0.address.family.width) })
            .union(port.allowed.map(\.prefix))
    }

    private mutating func compileMembers(of group: DevicePath) {
        let path = PolicyTables.membersPath(group)
        let all = (security.members[group] ?? [:]).values.reduce(into: Set<Prefix>()) { $0.formUnion($1) }
        put(AddressGroupProgram(.addressGroup(path), all), at: path)
    }

    /// Updates the addresses of machines whose ports changed.
    mutating func updateMembers(_ changed: Set<PortPath>, _ topology: Topology) {
        guard !security.members.isEmpty else { return }
        var dirty: Set<DevicePath> = []
        for path in changed {
            let port = topology.ports[path]
            for group in security.members.keys where group.tenant == path.device.tenant {
                let addresses = port.flatMap {
                    $0.security.contains(group.name) ? PolicyTables.addresses(of: $0) : nil
                }
                if security.members[group]?[path] != addresses {
                    security.members[group]?[path] = addresses
                    dirty.insert(group)
                }
            }
        }
        for group in dirty { compileMembers(of: group) }
    }
}

extension TopologyDifference {
    /// Tags of security groups that changed, and of their machines' addresses.
    var securityTags: Set<Tag> {
        var tags = Set(securityGroups.map(Tag.portGroup))
        for change in portChanges {
            let (path, before, after) = (change.path, change.before, change.after)
            if before?.security.isEmpty != false, after?.security.isEmpty != false { continue }
            guard
                before?.security != after?.security || before?.addresses != after?.addresses
                    || before?.allowed != after?.allowed
            else { continue }
            for name in (before?.security ?? []).union(after?.security ?? []) {
                let group = DevicePath(tenant: path.device.tenant, name: name)
                let members = Tag.addressGroup(PolicyTables.membersPath(group))
                tags.insert(.members(of: members))
                for case let port? in [before, after] {
                    if !port.allowed.isEmpty { tags.insert(members) }
                    for own in port.addresses {
                        tags.formUnion([.member(own.address, of: members), .members(near: own.address, of: members)])
                    }
                }
            }
        }
        return tags
    }
}
