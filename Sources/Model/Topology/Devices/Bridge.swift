// SPDX-License-Identifier: Apache-2.0
import Fields
import Wire

/// A virtual layer 2 switch.
package struct Bridge: Sendable, Equatable {
    package var path: DevicePath
    package var ownership = Ownership()
    /// Administrative state: a disabled bridge drops everything.
    package var isEnabled = true
    /// The networks that live on it; a hint for people and for address services.
    package var subnets: [Prefix] = []
    /// The tunnel key under which a flooded frame travels once to each host with ports of this bridge; 24 bits.
    package var floodKey: UInt32 = 0
    package var filters = Filters()
    /// Default security groups, see ``Topology/security(of:)``.
    package var security: Set<String> = []
    /// Addresses that it gives to machines, by network.
    package var dhcp: [DHCPSubnet] = []
    /// IPv6 prefixes for router advertisements.
    package var advertised: [AdvertisedPrefix] = []
    /// The DNS service; `nil` disables it.
    package var names: NameService?
    /// IGMP and MLD snooping; `nil` floods multicast.
    package var multicast: MulticastService?
    /// Defaults for its ports, see ``Topology/quality(of:)``.
    package var quality = PortQuality()

    /// Addresses for ports that ask for any free one; empty: all of ``subnets``.
    package var assignable: [DHCPRange] = []
    /// Defaults for its machines, see ``Topology/metadata(of:)``.
    package var metadata = Metadata()
    /// Whether Nova answers its machines' requests for metadata. Only bridges of OpenStack have that.
    package var relaysMetadata = false
    package var comment: String?
    /// The Linux bridge on every host whose interfaces become ports of this bridge.
    package var hostBridge: String?
    /// Covers a stopped guest that is moved between hypervisors, and for a while belongs to neither.
    package var guestRetentionSeconds: UInt32 = 600

    /// Declarations for containers and guests, sorted by name.
    package var workloads: [WorkloadSettings] = []

    package init(path: DevicePath) { self.path = path }
}

extension Bridge: TenantObject, OwnableObject {
    package static let kind = ObjectKind(
        Self.self, code: 1, "bridge", layout: .devices, rank: 3, table: .init(\.bridges, by: \.path))
    package static let columns = [
        Column("enabled"), Column("subnets"), Column("hostBridge", title: "HOST BRIDGE"), Column("description"),
    ]
    package static let fields = settings + ownershipFields
    private static let settings: [Field] = [
        Field("description", \.comment, .optional(.line), "Free-form description").since(12),
        Field("enabled", \.isEnabled, .flag, "A disabled bridge drops everything").always(in: .api),
        Field(
            "subnet", \.subnets, .list(.network),
            "Subnets of the bridge, used as defaults for routers, DHCP, RA and DNS"
        )
        .inAPI("subnets").always(in: .api),
        Field("inbound", \.filters.inbound, .optional(.name), "Rule chain for frames that enter the bridge").naming(
            "chain"),
        Field("outbound", \.filters.outbound, .optional(.name), "Rule chain for frames that leave the bridge").naming(
            "chain"),
        Field(
            "security", \.security, .set(.name).protecting(unless: "security: []"),
            "Default security groups for workload ports that set none; 8 at most"
        ).naming("security-group").since(11),
        Field("dhcp", \.dhcp, .records().switched(off: []), "DHCP server settings for each subnet")
            .planned { $0.dhcp.map { ("dhcp \($0.subnet)", $0.words(without: "subnet")) } },
        Field("ra", \.advertised, .records().switched(off: [], on: AdvertisedPrefix.all), "IPv6 router advertisements")
            .planned { $0.advertised.map { ("ra \($0.prefix)", $0.words(without: "prefix")) } },
        Field("dns", \.names, .optional(.record()).switched(off: nil), "Built-in DNS server for workload names"),
        Field(
            "multicast", \.multicast, .optional(.record()).switched(off: nil),
            "IGMP and MLD snooping: forwards multicast only to group members"),
        Field("qos", \.quality, .record(), "Default `qos` for the bridge's ports").changed(by: .operatorsEnforce).since(
            4),
        Field(
            "assign", \.assignable, .list(DHCPSubnet.range),
            "Address ranges for automatic assignment, for example to containers"
        ).usually("the free addresses of `subnet`").since(4),
        Field(
            "sshKeys", \.metadata.sshKeys, Metadata.keys,
            "SSH public keys that cloud-init installs on all workloads of the bridge"
        ).since(6),
        Field("userData", \.metadata.userData, .optional(Metadata.text), "Default `userData` for the bridge's ports")
            .secret(Metadata.hidden).planned(\.metadata.planned).since(6),
        Field("novaMetadata", \.relaysMetadata, .flag, "Proxies metadata requests to Nova. Set by the Neutron driver")
            .only(in: .api).changed(by: .operators).since(9),
        Field(
            "hostBridge", \.hostBridge, .optional(linuxBridge),
            "Linux bridge to create on every host. Guests attached to it get ports automatically"
        )
        .changed(by: .operatorsEnforce).since(12),
        Field(
            "guestRetention", \.guestRetentionSeconds, .seconds(0...31_536_000),
            "Seconds that the port of a deleted `hostBridge` guest is kept"
        )
        .changed(by: .operators).since(12),
        Field(
            "workloads", \.workloads, WorkloadSettings.declarations,
            "Settings for containers and guests, by name or pattern; 1,024 at most. Unchanged if omitted"
        )
        .labeled("workload").since(WorkloadSettings.format)
        .planned { $0.workloads.map { ("workload \($0.name)", $0.value(.manifest).words()) } },
        Field("floodKey", .number(0...0xff_ffff), "Tunnel key for flooded frames. Read-only", get: \.floodKey).only(
            in: .api
        )
        .always(),
    ]

    private static let linuxBridge = Form<String>.checked("up to 15 letters, digits, - and _; no sel- prefix") {
        HostInterface.isValid($0) && isValidName($0) && !$0.contains(".") && !$0.hasPrefix("sel-")
            && !["all", "default", "selvage"].contains($0)
    }

    package var assignedKey: UInt32? {
        get { floodKey }
        set { floodKey = newValue ?? 0 }
    }

    package mutating func inherit(from topology: Topology, _ given: Value, _ dialect: Dialect) {
        // Older clients drop the fields that they don't know.
        if dialect == .api, given["workloads"] == nil { workloads = topology.bridges[path]?.workloads ?? [] }
    }

    package func reservedChange(from old: Bridge?) -> String? {
        namesWithQuality == old?.namesWithQuality ?? [] ? nil : "workloads qos"
    }

    package var reservedDeletion: String? { namesWithQuality.isEmpty ? nil : "workloads qos" }

    private var namesWithQuality: [String] { workloads.filter { $0.quality != nil }.map(\.name) }

    package func check(in topology: Topology, _ found: inout [Problem]) {
        let subnets = PrefixIndex(assignable.isEmpty ? [] : subnets)
        for range in assignable where range.count == 0 || !subnets.hasPrefix(from: range.first, to: range.last) {
            found.add(
                path, "assign \(range) is not a valid range in the bridge's subnets",
                remedy: "write FIRST-LAST, both in one subnet")
        }
        if security.count > SecurityGroup.groupsPerPort {
            found.add(
                path, "has \(security.count) security groups, but the limit is \(SecurityGroup.groupsPerPort)",
                remedy: "merge some groups")
        }
        if let hostBridge,
            let other = topology.bridges.values.filter({ $0.hostBridge == hostBridge && $0.path != path }).map(\.path)
                .min()
        {
            found.add(path, "hostBridge \(hostBridge) already belongs to \(other)", remedy: "choose another name")
        }
        topology.checkDeclarations(of: self, &found)
        topology.checkDHCP(of: self, &found)
        topology.checkAdvertised(of: self, &found)
        if let names { topology.check(names, of: self, &found) }
    }
}

extension Bridge {
    package var networks: [Prefix] {
        if dhcp.isEmpty { return subnets }
        let known = Set(subnets)
        return subnets + dhcp.map(\.subnet).filter { !known.contains($0) }
    }
}
