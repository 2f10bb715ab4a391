// SPDX-License-Identifier: Apache-2.0
import Fields
import Wire

/// Text forms of pools and virtual addresses, shared by manifests, JSON and tables.
extension PoolMember: CustomStringConvertible {
    /// As in `10.0.1.11 port 8080 weight 2 drain`.
    package var description: String {
        var words = [name]
        if weight != 1 { words.append("weight \(weight)") }
        if state != .up { words.append(state.rawValue) }
        return words.joined(separator: " ")
    }

    /// Identifies the member in its pool, as in `10.0.1.11 port 8080`.
    package var name: String { (selector ?? "\(address)") + (port.map { " port \($0)" } ?? "") }

    /// As in `lan/vm`, `alias web` or `group web`; `nil` for a member with an address.
    package var selector: String? { workload ?? alias.map { "alias \($0)" } ?? group.map { "group \($0)" } }

    fileprivate var plannedSettings: String {
        let preferences = [("hosts", forHosts), ("zones", forZones)].filter { !$1.isEmpty }.map { kind, names in
            " for \(kind) \(names.sorted().joined(separator: " "))"
        }
        return "weight \(weight) \(state)" + (host.map { " on \($0)" } ?? "") + (isLeaving ? " leaving" : "")
            + preferences.joined()
    }
}

extension VirtualAddress: CustomStringConvertible {
    /// As in `203.0.113.10 tcp 80 443 pool web`.
    package var description: String {
        "\(address) \(IPProtocol.name(of: ipProtocol)) "
            + ports.sorted().map(\.description).joined(separator: " ") + " pool \(pool)"
    }

}

extension Pool: TenantObject, OwnableObject {
    package static let kind = ObjectKind(Self.self, code: 11, "pool", table: .init(\.pools))
    package static let columns = [Column("algorithm"), Column("persistence"), Column(counting: "members")]
    package static let fields = settings + ownershipFields
    private static let settings: [Field] = [
        Field("algorithm", \.algorithm, .choice, "Algorithm that selects a member for each new connection").always(),
        Field(
            "persistence", \.persistence, .optional(.seconds(1...longestPersistence)),
            "Session persistence: seconds for which a client keeps using the same member"
        )
        .planned { [("persistence", $0.persistence.map { "\($0) s" } ?? "")] },
        Field("locality", \.locality, .choice, "Whether connections go to members on the ingress host").since(
            11),
        Field(
            "hostZones", \.hostZones, .dictionary(.name, .name),
            "Availability zone of each host, for the members' `forZones`"
        ).since(preferencesFormat),
        Field("healthCheck", \.monitor, .optional(.record()), "Health checks").inAPI("monitor").planned {
            [("healthCheck", $0.monitor?.description ?? "")]
        },
        Field("members", \.members, .records(), "Backend servers; 1024 at most").always(in: .api).keepingItems()
            .labeled("member").planned { $0.members.map { ("member \($0.name)", $0.plannedSettings) } },
    ]

    package static func details(of pool: Value) -> (columns: [Column], rows: [Value])? {
        (
            [
                Column("address", title: "MEMBER"), Column("port"), Column("weight"), Column("state"),
                Column("workload"), Column("alias"), Column("group"),
            ],
            pool["members"]?.items ?? []
        )
    }

    package mutating func finish(_ given: Value, _ scope: Scope) {
        guard scope.reading.dialect == .manifest else { return }
        for (member, item) in zip(members, given["members"]?.items ?? []) where item["state"] != nil {
            appliedStates[member.name] = member.state
        }
    }

    package func check(in topology: Topology, _ found: inout [Problem]) { topology.check(self, &found) }
}

extension PoolMember: Record {
    package static let blank = PoolMember(.blank)
    package static let spelling = {
        var spelling = Spelling("PoolMember", short: "address")
        spelling.shortByText = {
            $0.contains(where: \.isLetter) && (isLocalPort($0) || isValidName($0)) ? "workload" : nil
        }
        return spelling
    }()
    package static let fields: [Field] = [
        Field(
            "address", \.address, .address,
            "IP address of the member. The API shows 0.0.0.0 if `workload`, `alias` or `group` is set"
        )
        .usually("none").always(in: .api).identifyingItem(),
        Field(
            "workload", \.workload, .optional(.workload),
            "Instead of `address`: a workload port, with its configured or leased addresses"
        )
        .since(11).mentioning(.path).identifyingItem(),
        Field("alias", \.alias, .optional(.name), "Instead of `address`: all ports with this name or alias").excludes(
            "workload"
        ).since(11).identifyingItem(),
        Field("group", \.group, .optional(.name), "Instead of `address`: all ports in this security group").excludes(
            "workload", "alias"
        ).since(11).mentioning(.name(kinds: ["security-group"])).identifyingItem(),
        Field("port", \.port, .optional(.number(1...65_535)), "Port that the member listens on").usually(
            "the port that the client used"
        )
        .identifyingItem(),
        Field("weight", \.weight, .number(0...UInt16(largestWeight)), "Relative share of new connections").always(
            in: .api),
        Field(
            "state", \.state, .choice,
            "`drain`: new connections only from persistent clients. `down`: no new connections"
        ).always(in: .api),
        Field("host", \.host, .optional(.name), "Host of the member, for `locality`").usually("the host of its port")
            .since(14),
        Field("forHosts", \.forHosts, .set(.name), "Ingress hosts that prefer this member").since(
            Pool.preferencesFormat),
        Field(
            "forZones", \.forZones, .set(.name),
            "Availability zones whose hosts prefer this member, after those that name the host in `forHosts`"
        ).since(Pool.preferencesFormat),
        Field(
            "leaving", \.isLeaving, .flag,
            "The member still serves traffic, but doesn't count for a VIP's `announce` and `healthPort`"
        )
        .since(14),
    ]

    package var caption: String? { name }

    package func finish(_ given: Value, _ scope: Scope) throws(Mistake) {
        if given["address"] == nil, selector == nil {
            throw Mistake("specifies no server", "add address, workload, alias or group")
        }
        if let selector, address != .blank {
            throw Mistake("has both an address and \(selector)", "write one member for each")
        }
    }
}

extension VirtualAddress: Record {
    package static let blank = VirtualAddress(id: "", .blank, ports: [], pool: "")
    package static let spelling = Spelling("VirtualAddress")
    package static let fields: [Field] = [
        Field("id", \.id, .name, "ID shown in command output").usually("its position in the list"),
        Field("address", \.address, .address, "Address that clients use").required(),
        Field("protocol", \.ipProtocol, protocols, "IP protocol").always(),
        Field("port", \.ports, .set(.portRange).nonEmpty, "Ports that clients connect to; 64 ranges at most").inAPI(
            "ports"
        ).required(),
        Field("pool", \.pool, .name, "Load balancer pool in the same tenant").required().mentioning(
            .name(kinds: ["pool"])),
    ]

    private static let protocols = Form.ipProtocol.showing(
        "tcp, udp or sctp", schema: .string(values: ["tcp", "udp", "sctp"]))
}
