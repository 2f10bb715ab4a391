// SPDX-License-Identifier: Apache-2.0
import Fields
import Wire

extension Port: OwnableObject {
    package static let kind = ObjectKind(Self.self, code: 3, "port", .ofDevice, rank: 5, table: .ports)
    package static let columns = [
        Column("enabled"), Column("addresses"),
        Column(title: "WHERE") { port in
            ["host", "interface", "peer"].compactMap { port[$0]?.text }.joined(separator: " ")
        },
        Column("mac"), Column("tunnelKey", title: "TUNNEL KEY"),
    ]
    package static let fields: [Field] = [
        Field("kind", .choice, "Kind of device that the port belongs to", get: \.kind)
            .only(in: .api).always().usually(""),
        Field("enabled", .flag, "A disabled port drops everything", get: \.isEnabled, set: { $0.isEnabled = $1 })
            .always(in: .api),
        Field("mac", .mac, "MAC of the workload, or of the router's port", get: \.mac, set: { $0.mac = $1 })
            .usually("learned; generated for routers")
            .written { $1 == .api || $0.learnedAt == nil && $0.mac != derivedMAC(for: $0.path) }
            .unsummarized(),
        Field(
            "macSource", .choice, "Origin of `mac`. In requests, `mac` is ignored unless this is `configured`",
            get: \.macOrigin
        )
        .only(in: .api).usually("configured")
        .written { port, _ in port.isOfBridge && port.peer == nil },
        Field(
            "address", .list(.portAddress), "IP addresses of the workload or router port; 64 at most", get: \.addresses,
            set: { $0.addresses = $1 }
        )
        .inAPI("addresses").always(in: .api),
        Field(
            "granted", .list(.addressOrNetwork),
            "Router ports: external addresses that the tenant may use for NAT on this port",
            get: \.granted, set: { $0.granted = $1 }
        )
        .only(if: \.isOfRouter).changed(by: .operators).since(5),
        Field(
            "vlan", .number(0...4094), "Bridge ports: VLAN of the workload; 0 is the untagged network",
            get: \.vlan.accessVLAN, set: { $0.vlan.accessVLAN = $1 }
        )
        .only(if: \.isOfBridge)
        .planned { $0.vlan.asTrunk == nil ? [("vlan", "\($0.vlan)")] : [] },
        Field("trunk", \.vlan.taggedVLANs, VLANMode.Trunk.tagged.or("all", nil), "Bridge ports: VLANs of tagged frames")
            .only(in: .manifest).only(if: \.isOfBridge).excludes("vlan")
            .planned { $0.vlan.asTrunk == nil ? [] : [("vlan", "\($0.vlan)")] },
        Field("native", \.vlan.nativeVLAN, VLANMode.Trunk.untagged.or("none", nil), "Trunks: VLAN of untagged frames")
            .only(in: .manifest).only(if: \.isOfBridge).needs("trunk").unplanned(),
        Field(
            "trunk", .optional(.record()), "VLANs of tagged frames", get: \.vlan.asTrunk, set: { $0.vlan.asTrunk = $1 }
        )
        .only(in: .api).excludes("vlan"),
        Field("host", .optional(.name).showing(schema: .string()), "Host that the port is bound to", get: \.host)
            .changed(by: .operatorsSet),
        Field(
            "interface", .optional(.string),
            "Host interface that the port is bound to. In manifests, `none` unbinds the port", get: \.interface
        )
        .changed(by: .operatorsSet)
        .written { port, _ in port.interface != nil && port.interface != port.impliedInterface },
        Field("peer", .optional(.port), "Port at the other end of the link. Its `peer` must be this port", get: \.peer)
            .mentioning(
                .path),
        Field(
            "inbound", .optional(.name), "Rule chain for packets that enter the device through this port",
            get: \.filters.inbound,
            set: { $0.filters.inbound = $1 }
        )
        .naming("chain"),
        Field(
            "outbound", .optional(.name), "Rule chain for packets that leave the device through this port",
            get: \.filters.outbound,
            set: { $0.filters.outbound = $1 }
        )
        .naming("chain"),
        Field(
            "egress", .optional(.name),
            "Bridge ports: rule chain for connections from the workload, applied after all NAT",
            get: \.filters.egress,
            set: { $0.filters.egress = $1 }
        )
        .only(if: \.isOfBridge).naming("chain").since(14),
        Field("groups", .set(.name), "Port groups that the port belongs to", get: \.groups, set: { $0.groups = $1 })
            .naming("port-group"),
        Field(
            "security", .set(.name).protecting(unless: "security: []"), "Bridge ports: security groups; 8 at most",
            get: \.security, set: { $0.security = $1 }
        )
        .only(if: \.isOfBridge).naming("security-group"),
        Field(
            "allowed", .set(AllowedAddress.form),
            "Bridge ports: additional source addresses that port security allows; 64 at most",
            get: \.allowed, set: { $0.allowed = $1 }
        )
        .only(if: \.isOfBridge)
        .planned { [("allowed", $0.allowed.map(\.description).sorted().joined(separator: ", "))] },
        Field(
            "qos", .record(), "Bridge ports: rate limits, bandwidth guarantee and DSCP marking", get: \.quality,
            set: { $0.quality = $1 }
        )
        .only(if: \.isOfBridge).changed(by: .operators),
        Field(
            "segment", .optional(.name),
            "Bridge ports: Ethernet segment, shared by redundant ports to the same external network",
            get: \.segmentName,
            set: { $0.segmentName = $1 }
        )
        .only(if: \.isOfBridge).changed(by: .operators)
        .planned { [("segment", $0.segment.map { "\($0.name), preference \($0.preference)" } ?? "")] },
        Field(
            "preference", .number(0...65_535), "Segments: the healthy port with the highest preference is active",
            get: \.preference, set: { $0.preference = $1 }
        )
        .only(if: \.isOfBridge).changed(by: .operators).needs("segment").unplanned(),
        Field(
            "vxlan", .optional(.record()), "Connects the port to external VXLAN tunnel endpoints (VTEPs)", get: \.vxlan,
            set: { $0.vxlan = $1 }
        )
        .changed(by: .operators),
        Field(
            "serviceChain", .records(),
            "Bridge ports: service chain for the workload's traffic; 4 service functions at most",
            get: \.services,
            set: { $0.services = $1 }
        )
        .inAPI("services").only(if: \.isOfBridge)
        .planned { zip(1..., $0.services).map { ("service \($0)", $1.text) } },
        Field(
            "peers", .records(), "Router ports: BGP peers of an uplink; 64 at most", get: \.bgp.peers,
            set: { $0.bgp.peers = $1 }
        )
        .labeled("peer").only(if: \.isOfRouter).changed(by: .operators)
        .written { $1 == .api ? $0.uplink != nil : !$0.bgp.peers.isEmpty }
        .planned { $0.bgp.peers.map { ("peer \($0.address)", $0.text) } },
        Field(
            "snippet", .optional(.string), "Router ports: additional configuration for the routing daemon, up to 64 KB",
            get: \.bgp.snippet, set: { $0.bgp.snippet = $1 }
        )
        .only(if: \.isOfRouter).changed(by: .operators).secret("# hidden")
        .planned { $0.bgp.snippet.map { [("snippet", Metadata.summary(ofSecret: $0))] } ?? [] },
        Field(
            "daemon", .choice, "Router ports: routing daemon of an uplink", get: \.bgp.daemon,
            set: { $0.bgp.daemon = $1 }
        )
        .only(if: \.isOfRouter).changed(by: .operators),
        Field(
            "dhcpRelay", .list(.address), "Router ports: DHCP servers that requests are relayed to", get: \.dhcpRelay,
            set: { $0.dhcpRelay = $1 }
        )
        .only(if: \.isOfRouter).since(4),
        Field(
            "dnsProxy", dnsProxyList,
            "Bridge ports: DNS servers that the host queries for the workload, so that `domains` apply; 8 at most",
            get: \.dnsProxy, set: { $0.dnsProxy = $1 }
        )
        .only(if: \.isOfBridge).excludes("serviceChain", "services").changed(by: .operators).since(
            DomainPattern.format),
        Field(
            "owner", .optional(.name), "Program that manages the object. Kept until set to `none`", get: \.owner,
            set: { $0.owner = $1 }
        )
        .changed(by: .operators).only(in: .api).since(4),
        Field(
            "uuid", .optional(.uuid), "Bridge ports: the `interfaceid` that identifies the port in libvirt",
            get: \.uuid,
            set: { $0.uuid = $1 }
        )
        .only(if: \.isOfBridge).changed(by: .operators).since(4),
        Field(
            "next", .optional(.record()),
            "Live migration: interface on another host that takes over when it sends its first frame",
            get: \.next, set: { $0.next = $1 }
        )
        .changed(by: .operators).only(in: .api).since(4),
        Field(
            "keep", .optional(.seconds(0...86_400)),
            "Seconds until the port is cleaned up after its interface disappears",
            get: \.keep, set: { $0.keep = $1 }
        )
        .changed(by: .operators).only(in: .api).since(4),
        Field(
            "published", .records(), "Host ports that are forwarded to the workload", get: \.published,
            set: { $0.published = $1 }
        )
        .changed(by: .operators).only(in: .api).since(4),
        Field(
            "container", .optional(.name), "Container ID, shared by all ports of the container", get: \.container,
            set: { $0.container = $1 }
        )
        .changed(by: .operatorsSet).only(in: .api).since(6),
        Field(
            "aliases", .aliases, "Bridge ports: additional DNS names; 16 at most", get: \.aliases,
            set: { $0.aliases = $1 }
        )
        .only(if: \.isOfBridge).since(6),
        Field(
            "nic", .optional(.card), "Bridge ports: NIC that the port shares with `host`", get: \.card,
            set: { $0.card = $1 }
        )
        .inAPI("card").only(if: \.isOfBridge).changed(by: .operators).excludes("vxlan", "peer").since(6),
        Field(
            "hostname", .optional(.domain), "Bridge ports: host name for cloud-init", get: \.metadata.hostname,
            set: { $0.metadata.hostname = $1 }
        )
        .only(if: \.isOfBridge).usually("the port's name").since(6),
        Field(
            "sshKeys", Metadata.keys, "Bridge ports: SSH public keys for cloud-init, in addition to the bridge's keys",
            get: \.metadata.sshKeys, set: { $0.metadata.sshKeys = $1 }
        )
        .only(if: \.isOfBridge).since(6),
        Field(
            "userData", .optional(Metadata.text), "Bridge ports: user data for cloud-init", get: \.metadata.userData,
            set: { $0.metadata.userData = $1 }
        )
        .only(if: \.isOfBridge).secret(Metadata.hidden).planned(\.metadata.planned).since(6),
        Field(
            "labels", labelMap, "Bridge ports: key-value labels that `selvage find` searches; 16 at most",
            get: \.userLabels,
            set: { $0.userLabels = $1 }
        )
        .only(if: \.isOfBridge).since(12),
        Field(
            "originalName", .optional(.checked("bridge/port", isLocalPort)),
            "Name of the port before its first rename. Unchanged if omitted", get: \.originalName,
            set: { $0.originalName = $1 }
        )
        .only(in: .api).since(12),
        Field(
            "guest", .optional(.record()), "Guest NIC on a `hostBridge` that the port belongs to. Unchanged if omitted",
            get: \.guest, set: { $0.guest = $1 }
        )
        .changed(by: .operatorsEnforce).only(in: .api).since(12),
        Field(
            "hostRoutes", hostRouteList, "Host attachments: networks that the host routes via the gateway; 16 at most",
            get: \.hostRoutes, set: { $0.hostRoutes = $1 }
        )
        .changed(by: .operators).only(in: .api).since(13),
        Field(
            "scheduledOn", .optional(.name), "Ports of pods: the only host that may bind the port", get: \.scheduledOn,
            set: { $0.scheduledOn = $1 }
        )
        .changed(by: .operators).only(in: .api).since(KubernetesCluster.dedicatedHostsFormat),
        Field(
            "workload", .optional(.line), "Name that the bridge's `workloads` match, if it isn't the port's. Read-only",
            get: \.workloadName, set: { $0.workloadName = $1 }
        )
        .changed(by: .operators).only(in: .api).since(WorkloadSettings.format),
        Field(
            "undeclared", WorkloadSettings.replaced, "Values that the bridge's `workloads` have replaced. Read-only",
            get: \.undeclared, set: { $0.undeclared = $1 }
        )
        .only(in: .api).since(WorkloadSettings.format),
        originField,
        Field("tunnelKey", .number(0...0xff_ffff), "Tunnel key of the port. Read-only", get: \.tunnelKey)
            .only(in: .api).always(),
    ]

    package static let hostRouteList = Form<[Prefix]>.list(.addressOrNetwork).refusing(
        "has more than 16 networks", "use fewer, larger networks"
    ) { $0.items.count > 16 }

    package static let maxDNSProxies = 8

    static let dnsProxyList = Form<[IPAddress]>.list(
        .described("the unicast address of a DNS server") { text in
            IPAddress(text).flatMap { Topology().isHost($0) ? $0 : nil }
        }
    ).refusing("has more than \(maxDNSProxies) addresses", "remove some") { $0.items.count > maxDNSProxies }

    static let maxAliases = 16

    static let labelMap = Form<[String: String]>.dictionary(.name, .line).refusing(
        "has more than 16 entries", "remove some"
    ) { $0.members.count > 16 }

    package init(_ key: ObjectKey) { self.init(path: key.portPath, kind: .bridge) }
    package var key: ObjectKey { .port(path) }
    package var manager: String? {
        if isMonitor { return Topology.cluster }
        return Ownership.impliedOwner(of: path.device.tenant) ?? Ownership.impliedOwner(of: peer?.device.tenant)
            ?? owner
    }
    package var assignedKey: UInt32? {
        get { tunnelKey }
        set { tunnelKey = newValue ?? 0 }
    }

    private var isOfBridge: Bool { kind == .bridge }
    private var isOfRouter: Bool { kind == .router }
    /// The interface that the node itself makes for VXLAN end points, or on a shared card.
    private var impliedInterface: String? {
        vxlan == nil ? card.map(HostInterface.name(sharing:)) : path.vxlanInterface
    }
    private var segmentName: String? {
        get { segment?.name }
        set { segment = newValue.map { EthernetSegment(name: $0) } }
    }
    private var preference: UInt16 {
        get { segment?.preference ?? 100 }
        set { segment?.preference = newValue }
    }
    private var bgp: Uplink {
        get { uplink ?? Uplink() }
        set { uplink = newValue }
    }

    /// A device of the same transaction doesn't exist yet: then the port names its kind.
    package mutating func inherit(from topology: Topology, _ given: Value, _ dialect: Dialect) {
        if topology.routers.keys.contains(path.device)
            || given["kind"] == "router" && topology.bridges[path.device] == nil
        {
            kind = .router
        }
    }

    package mutating func finish(_ given: Value, _ scope: Scope) throws(Mistake) {
        if isMonitor { throw Mistake("is a name reserved for the health check port", "choose another") }
        if isOfRouter, given["vlan"] != nil || given["trunk"] != nil {
            throw Mistake("router ports don't support VLANs", "set them on the bridge's port")
        }
        if isOfRouter, uuid != nil { throw Mistake("router ports don't support uuid", "set it on a workload port") }
        if isOfRouter, card != nil || !aliases.isEmpty || !metadata.isEmpty {
            throw Mistake("router ports don't support a shared NIC, aliases or metadata", "set them on a bridge's port")
        }
        if isOfRouter, !userLabels.isEmpty || guest != nil {
            throw Mistake("router ports don't support labels or guest", "set them on a bridge's port")
        }
        if isOfRouter, !dnsProxy.isEmpty {
            throw Mistake("router ports don't support dnsProxy", "set it on a workload port")
        }
        if isOfBridge, !granted.isEmpty {
            throw Mistake("bridge ports don't support granted", "set it on the router's port")
        }
        // A client that changes something else sends back the MAC that it read.
        if let source = given["macSource"], source != "configured" { mac = Port.derivedMAC(for: path) }
        let (host, isManifest) = (
            given["host"].flatMap { Form.name.read($0, scope) }, scope.reading.dialect == .manifest
        )
        switch (host, given["interface"]?.text ?? host.flatMap { _ in impliedInterface }) {
        case (_, "none"?) where isManifest: appliedBinding = .unbound
        case (let host?, let interface?):
            attachment = .exterior(host: host, interface: interface)
            if isManifest { appliedBinding = .bound(host: host, interface: interface) }
        case (nil, nil): break
        default:
            let unbinding = isManifest ? "interface: none" : "neither"
            throw Mistake(
                "a binding needs a host and an interface",
                "write host: h1, interface: tap0; or \(unbinding) to unbind the port")
        }
        if rare != nil {
            if card != nil, interface ?? impliedInterface != impliedInterface {
                throw Mistake("has both nic and interface", "leave out one of them")
            }
            if self.host == nil || next?.host == self.host { next = nil }
            if self.host == nil { (keep, published) = (nil, []) }
        }
        guard let peer = given["peer"].flatMap({ Form.port.read($0, scope) }) else { return }
        guard attachment == .none else {
            throw Mistake("is bound to an interface and linked", "leave one of them out", at: "peer")
        }
        attachment = .peer(peer)
    }
}

extension Form<PortPath> {
    /// A port; without a tenant it is one of the same tenant.
    static let port = scalar(
        "device/port, or tenant/device/port", parse: { PortPath($0) ?? PortPath("\($1.tenant)/\($0)") },
        write: { path, _ in .string("\(path)") })
}

extension Form<String> {
    /// Rules of nftables name the card, so it has no signs that they would read.
    fileprivate static let card = checked("the name of an interface") { HostInterface.isValid($0) && isValidName($0) }
    package static let uuid = described("a UUID") { text in
        text.split(separator: "-", omittingEmptySubsequences: false).map(\.utf8.count) == [8, 4, 4, 4, 12]
            && text.allSatisfy { $0 == "-" || $0.isASCII && $0.isHexDigit } ? text.lowercased() : nil
    }
}

extension Form<Set<String>> {
    package static let aliases = set(.name).refusing("has more than 16 names", "remove some") {
        $0.items.count > Port.maxAliases
    }
}
