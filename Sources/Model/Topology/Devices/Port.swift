// SPDX-License-Identifier: Apache-2.0
import Wire

/// The other side of a port.
package enum Attachment: Sendable, Hashable {
    case none
    /// An interface of a host: the edge of the virtual network.
    case exterior(host: String, interface: String)
    case peer(PortPath)
}

/// A port of a bridge or router.
package struct Port: Sendable, Equatable {
    /// The kind of the port's device.
    package enum Kind: String, Sendable, CaseIterable {
        case bridge
        case router
    }

    var storage: PortStorage

    package var path: PortPath {
        get { storage.fields.path }
        set { ownStorage().fields.path = newValue }
    }
    package var kind: Kind {
        get { storage.fields.kind }
        set { ownStorage().fields.kind = newValue }
    }
    package var isEnabled: Bool {
        get { storage.fields.isEnabled }
        set { ownStorage().fields.isEnabled = newValue }
    }
    package var attachment: Attachment {
        get { storage.fields.attachment }
        set { ownStorage().fields.attachment = newValue }
    }
    /// The MAC of the port itself (router) or of the machine behind it (bridge, exterior).
    package var mac: MACAddress {
        get { storage.fields.mac }
        set { ownStorage().fields.mac = newValue }
    }
    /// Addresses of the port itself (router) or of the machine behind it (bridge, exterior).
    package var addresses: [InterfaceAddress] {
        get { storage.fields.addresses }
        set { ownStorage().fields.addresses = newValue }
    }
    /// VLAN handling, for bridge ports.
    package var vlan: VLANMode {
        get { storage.fields.vlan }
        set { ownStorage().fields.vlan = newValue }
    }
    /// The tunnel key under which frames for this port travel; 24 bits, unique among ports and flood keys.
    package var tunnelKey: UInt32 {
        get { storage.fields.tunnelKey }
        set { ownStorage().fields.tunnelKey = newValue }
    }
    /// Port groups of its tenant that it is in.
    package var groups: Set<String> {
        get { storage.fields.groups }
        set { ownStorage().fields.groups = newValue }
    }
    /// The port's security groups, named within its tenant. Empty allows all traffic.
    package var security: Set<String> {
        get { storage.fields.security }
        set { ownStorage().fields.security = newValue }
    }
    /// Sources that security groups allow besides ``mac`` and ``addresses``.
    package var allowed: Set<AllowedAddress> {
        get { storage.fields.allowed }
        set { ownStorage().fields.allowed = newValue }
    }
    /// The interface where ``mac`` was learned from the machine, by its mark (`InterfaceMark`). 0: the port moved together with
    /// its machine, and the new host hasn't marked the interface yet. `nil`: the MAC wasn't learned.
    package var learnedAt: UInt32? {
        get { storage.fields.learnedAt }
        set { ownStorage().fields.learnedAt = newValue }
    }
    /// The binding that the last `apply` configured; `nil`: none. See ``RunningState``.
    package var appliedBinding: RunningState.Binding? {
        get { storage.fields.appliedBinding }
        set { ownStorage().fields.appliedBinding = newValue }
    }
    /// See `Port+RareSettings.swift`.
    var rare: RareSettings? {
        get { storage.fields.rare }
        set { ownStorage().fields.rare = newValue }
    }

    /// A port with a MAC made of its name, see ``derivedMAC(for:)``.
    package init(path: PortPath, kind: Kind) { self.init(path: path, kind: kind, mac: Port.derivedMAC(for: path)) }

    /// An unattached port whose MAC is known.
    init(path: PortPath, kind: Kind, mac: MACAddress) {
        self.init(PortStorage(PortStorage.Fields(path: path, kind: kind, mac: mac)))
    }

    init(_ storage: PortStorage) { self.storage = storage }

    /// The storage, which no other port shares.
    private mutating func ownStorage() -> PortStorage {
        if !isKnownUniquelyReferenced(&storage) { storage = PortStorage(storage.fields) }
        return storage
    }

    /// Whether the machine's MAC is neither configured nor learned yet. Until then ``mac`` is only a suggestion.
    package var awaitsMAC: Bool { kind == .bridge && learnedAt == nil && mac == Port.derivedMAC(for: path) }

    /// The source of a port's MAC.
    package enum MACOrigin: String, Sendable, CaseIterable {
        case configured
        /// Learned from the machine's frames.
        case learned
        /// Made of the port's name.
        case suggested
    }

    /// The other end, if the port is part of a link.
    package var peer: PortPath? { if case .peer(let other) = attachment { other } else { nil } }
    package var host: String? { if case .exterior(let host, _) = attachment { host } else { nil } }
    package var interface: String? { if case .exterior(_, let interface) = attachment { interface } else { nil } }

    package var macOrigin: MACOrigin { learnedAt != nil ? .learned : awaitsMAC ? .suggested : .configured }

    /// Whether the cluster learns the MAC from the machine's first frame. A port without addresses and security groups
    /// may lead to many stations, which bridges learn individually.
    package var learnsMAC: Bool {
        guard kind == .bridge, case .exterior = attachment, case .access = vlan else { return false }
        switch role {
        case .workload, .sharedNIC, .hostAttachment: return !(addresses.isEmpty && security.isEmpty)
        case .link, .segment, .vxlan, .uplink, .daemon, .hostEgress, .monitor, .routerInterface: return false
        }
    }

    package mutating func forgetMAC() {
        guard learnedAt != nil else { return }
        (mac, learnedAt) = (Port.derivedMAC(for: path), nil)
    }

    /// A locally administered unicast MAC that follows from the name alone, so that all nodes agree on it.
    package static func derivedMAC(for path: PortPath) -> MACAddress { derivedMAC(hash: path.hashOfName()) }

    /// Derives a MAC from any name.
    package static func derivedMAC(of name: String) -> MACAddress { derivedMAC(hash: stableHash(name)) }

    private static func derivedMAC(hash: UInt64) -> MACAddress {
        MACAddress(bits: 0x0e00_0000_0000 | hash & 0xff_ffff_ffff)
    }
}
