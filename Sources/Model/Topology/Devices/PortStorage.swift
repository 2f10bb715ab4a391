// SPDX-License-Identifier: Apache-2.0
import Wire

/// The fields of a ``Port``, copied on write. A port is passed around a dozen times for each change, and this way that counts one
/// reference, not one for each field. Trees keep it without another box.
///
/// Sendable because only a port that shares it with no other changes it.
final class PortStorage: Shared, @unchecked Sendable {
    struct Fields: Equatable {
        var path: PortPath
        var kind: Port.Kind
        var isEnabled = true
        var attachment: Attachment = .none
        var mac: MACAddress
        var addresses: [InterfaceAddress] = []
        var vlan: VLANMode = .access(0)
        var tunnelKey: UInt32 = 0
        var groups: Set<String> = []
        var security: Set<String> = []
        var allowed: Set<AllowedAddress> = []
        var learnedAt: UInt32?
        var appliedBinding: RunningState.Binding?
        var rare: RareSettings?
    }
    var fields: Fields

    init(_ fields: Fields) { self.fields = fields }

    override func equals(_ other: Shared) -> Bool {
        // Comparing all fields copies them, so begin with those that change most.
        let other = other.port.storage
        return fields.mac == other.fields.mac && fields.attachment == other.fields.attachment
            && fields.addresses == other.fields.addresses && fields == other.fields
    }
}

extension Shared {
    var port: Port { Port(unsafeDowncast(self, to: PortStorage.self)) }
}
