// SPDX-License-Identifier: Apache-2.0
import Wire

/// Settings that few ports have. They lie behind one reference, so that the others are small: a cluster keeps 100,000 ports.
final class RareSettings: Sendable, Equatable {
    struct Fields: Sendable, Equatable {
        var filters = Filters()
        var quality = PortQuality()
        var services: [ServiceHop] = []
        var segment: EthernetSegment?
        var vxlan: VXLANEnd?
        var uplink: Uplink?
        var owner: String?
        var origin: String?
        var dhcpRelay: [IPAddress] = []
        var dnsProxy: [IPAddress] = []
        var granted: [Prefix] = []
        var uuid: String?
        var next: HostInterface?
        var keep: UInt32?
        var published: [PublishedPort] = []
        var container: String?
        var aliases: Set<String> = []
        var card: String?
        var metadata = Metadata()
        var labels: [String: String] = [:]
        var originalName: String?
        var guest: AdoptedNIC?
        var hostRoutes: [Prefix] = []
        var scheduledOn: String?
        var workloadName: String?
        var undeclared: [WorkloadSettings] = []
    }
    let fields: Fields

    /// - Returns: `nil` where all settings are as usual.
    init?(_ fields: Fields) {
        if fields == Fields() { return nil }
        self.fields = fields
    }

    static func == (a: RareSettings, b: RareSettings) -> Bool { a === b || a.fields == b.fields }
}

extension Port {
    /// Inbound and outbound as seen from the device.
    package var filters: Filters {
        get { rare?.fields.filters ?? Filters() }
        set { change { $0.filters = newValue } }
    }
    package var quality: PortQuality {
        get { rare?.fields.quality ?? PortQuality() }
        set { change { $0.quality = newValue } }
    }
    /// Inline services, in order from the machine.
    package var services: [ServiceHop] {
        get { rare?.fields.services ?? [] }
        set { change { $0.services = newValue } }
    }
    /// Set if other ports of the bridge lead to the same external network.
    package var segment: EthernetSegment? {
        get { rare?.fields.segment }
        set { change { $0.segment = newValue } }
    }
    /// Set if the port leads to external VTEPs.
    package var vxlan: VXLANEnd? {
        get { rare?.fields.vxlan }
        set { change { $0.vxlan = newValue } }
    }
    /// Set on a router port that has a routing daemon.
    package var uplink: Uplink? {
        get { rare?.fields.uplink }
        set { change { $0.uplink = newValue } }
    }

    /// The program that manages the port, such as a container plugin; `nil`: manifests do.
    package var owner: String? {
        get { rare?.fields.owner }
        set { change { $0.owner = newValue } }
    }

    package var ownership: Ownership {
        get { Ownership(owner: owner, origin: rare?.fields.origin) }
        set { change { ($0.owner, $0.origin) = (newValue.owner, newValue.origin) } }
    }

    /// Of a host's attachment: networks that the host reaches through the bridge's gateway.
    package var hostRoutes: [Prefix] {
        get { rare?.fields.hostRoutes ?? [] }
        set { change { $0.hostRoutes = newValue } }
    }

    /// Of a pod's port: the only host that may bind it.
    package var scheduledOn: String? {
        get { rare?.fields.scheduledOn }
        set { change { $0.scheduledOn = newValue } }
    }

    /// DHCP and DHCPv6 servers that a router's port relays requests from its network to.
    package var dhcpRelay: [IPAddress] {
        get { rare?.fields.dhcpRelay ?? [] }
        set { change { $0.dhcpRelay = newValue } }
    }

    /// DNS servers for which the node relays the workload's queries, so that it sees the replies.
    package var dnsProxy: [IPAddress] {
        get { rare?.fields.dnsProxy ?? [] }
        set { change { $0.dnsProxy = newValue } }
    }

    /// Networks beyond a router's port in which its tenant may choose floating, virtual and NAT addresses.
    package var granted: [Prefix] {
        get { rare?.fields.granted ?? [] }
        set { change { $0.granted = newValue } }
    }

    /// The name that libvirt and Nova know the port by.
    package var uuid: String? {
        get { rare?.fields.uuid }
        set { change { $0.uuid = newValue } }
    }
    /// The interface that a migrating machine will continue at. Always on another host than the bound one.
    package var next: HostInterface? {
        get { rare?.fields.next }
        set { change { $0.next = newValue } }
    }
    /// Seconds that the binding outlives its interface; `nil`: for ever.
    package var keep: UInt32? {
        get { rare?.fields.keep }
        set { change { $0.keep = newValue } }
    }
    package var published: [PublishedPort] {
        get { rare?.fields.published ?? [] }
        set { change { $0.published = newValue } }
    }
    /// An id that the ports of one container share.
    package var container: String? {
        get { rare?.fields.container }
        set { change { $0.container = newValue } }
    }
    /// Further DNS names of the machine. Several ports may have the same.
    package var aliases: Set<String> {
        get { rare?.fields.aliases ?? [] }
        set { change { $0.aliases = newValue } }
    }
    /// The host's interface that the port shares with the host.
    package var card: String? {
        get { rare?.fields.card }
        set { change { $0.card = newValue } }
    }
    /// See ``Topology/metadata(of:)``.
    package var metadata: Metadata {
        get { rare?.fields.metadata ?? Metadata() }
        set { change { $0.metadata = newValue } }
    }

    package var userLabels: [String: String] {
        get { rare?.fields.labels ?? [:] }
        set { change { $0.labels = newValue } }
    }

    /// `device/port` before the first rename.
    package var originalName: String? {
        get { rare?.fields.originalName }
        set { change { $0.originalName = newValue } }
    }

    package var guest: AdoptedNIC? {
        get { rare?.fields.guest }
        set { change { $0.guest = newValue } }
    }

    /// The name that declarations match, if it is neither the port's nor the guest's.
    package var workloadName: String? {
        get { rare?.fields.workloadName }
        set { change { $0.workloadName = newValue } }
    }

    /// The values that declarations have replaced. They are stored in an array, which takes no space in other ports.
    package var undeclared: WorkloadSettings {
        get { rare?.fields.undeclared.first ?? WorkloadSettings() }
        set { change { $0.undeclared = newValue.isEmpty ? [] : [newValue] } }
    }

    /// Takes over the settings that belong to a binding, if the port stays bound to the same interface.
    package mutating func keepBindingSettings(of old: Port) {
        if old.rare != nil, attachment == old.attachment {
            (next, keep, published) = (old.next, old.keep, old.published)
            container = old.container
        }
    }

    private mutating func change(_ body: (inout RareSettings.Fields) -> Void) {
        var fields = rare?.fields ?? RareSettings.Fields()
        body(&fields)
        rare = RareSettings(fields)
    }
}
