// SPDX-License-Identifier: Apache-2.0
import Wire

/// Settings that few ports have. They lie behind one reference, so that the others are small: a cluster keeps 100,000 ports,
/// and copies one with each change.
final class RareSettings: Sendable, Equatable {
    struct Fields: Sendable, Equatable {
        var filters = Filters()
        var quality = PortQuality()
        var services: [ServiceHop] = []
        var segment: EthernetSegment?
        var vxlan: VXLANEnd?
        var uplink: Uplink?
        var dhcpRelay: [IPAddress] = []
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
    /// What filters what comes into the device by this port, and what leaves it.
    package var filters: Filters {
        get { rare?.fields.filters ?? Filters() }
        set { change { $0.filters = newValue } }
    }
    /// How much its machine may send and get.
    package var quality: PortQuality {
        get { rare?.fields.quality ?? PortQuality() }
        set { change { $0.quality = newValue } }
    }
    /// What its traffic goes through on its way, from the machine on.
    package var services: [ServiceHop] {
        get { rare?.fields.services ?? [] }
        set { change { $0.services = newValue } }
    }
    /// Whether it leads to a network outside that other ports of its bridge lead to as well; `nil`: it does not.
    package var segment: EthernetSegment? {
        get { rare?.fields.segment }
        set { change { $0.segment = newValue } }
    }
    /// VXLAN end points of others that it leads to; `nil`: none.
    package var vxlan: VXLANEnd? {
        get { rare?.fields.vxlan }
        set { change { $0.vxlan = newValue } }
    }
    /// What its host's routing daemon does by it, where it is a router's port to the outside; `nil`: it has none.
    package var uplink: Uplink? {
        get { rare?.fields.uplink }
        set { change { $0.uplink = newValue } }
    }
    /// DHCP and DHCPv6 servers that a router's port relays requests from its network to.
    package var dhcpRelay: [IPAddress] {
        get { rare?.fields.dhcpRelay ?? [] }
        set { change { $0.dhcpRelay = newValue } }
    }

    private mutating func change(_ body: (inout RareSettings.Fields) -> Void) {
        var fields = rare?.fields ?? RareSettings.Fields()
        body(&fields)
        rare = RareSettings(fields)
    }
}
