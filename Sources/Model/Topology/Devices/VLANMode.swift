// SPDX-License-Identifier: Apache-2.0
import Fields

/// How a bridge port treats VLAN tags. VLAN 0 is the untagged network of a bridge.
package enum VLANMode: Sendable, Hashable {
    /// Frames of one VLAN, untagged on the wire.
    case access(UInt16)
    /// Tagged frames of the listed VLANs (`nil`: all); untagged frames belong to `native`, or are dropped when there
    /// is none.
    case trunk(allowed: Set<UInt16>?, native: UInt16?)
}

extension VLANMode: CustomStringConvertible {
    /// As in `10`, `trunk all native 5`; nothing for the untagged network.
    package var description: String {
        switch self {
        case .access(0): return ""
        case .access(let id): return "\(id)"
        case .trunk(let allowed, let native):
            let list = allowed.map { $0.sorted().map(String.init).joined(separator: ",") } ?? "all"
            return "trunk \(list) native \(native.map(String.init) ?? "none")"
        }
    }
}

extension VLANMode {
    /// The VLANs of a trunk, as the API has them.
    struct Trunk: Record {
        var vlans: Set<UInt16>?
        var native: UInt16?

        static let tagged = Form<Set<UInt16>?>.optional(.set(.number(1...4094)).nonEmpty)
        static let untagged = Form<UInt16?>.optional(.number(0...4094))
        static let blank = Trunk()
        static let spelling = Spelling("Trunk")
        static let fields: [Field] = [
            Field("vlans", \.vlans, tagged, "Allowed VLANs").usually("all"),
            Field("native", \.native, untagged, "VLAN of untagged frames").usually("untagged frames are dropped"),
        ]
    }

    package var accessVLAN: UInt16 {
        get { if case .access(let id) = self { id } else { 0 } }
        set { self = .access(newValue) }
    }

    var asTrunk: Trunk? {
        get { if case .trunk(let vlans, let native) = self { Trunk(vlans: vlans, native: native) } else { nil } }
        set { if let newValue { self = .trunk(allowed: newValue.vlans, native: newValue.native) } }
    }

    /// The tagged VLANs; `nil`: all.
    var taggedVLANs: Set<UInt16>? {
        get { if case .trunk(let vlans, _) = self { vlans } else { [] } }
        set { self = .trunk(allowed: newValue, native: 0) }
    }

    var nativeVLAN: UInt16? {
        get { if case .trunk(_, let native) = self { native } else { 0 } }
        set { asTrunk?.native = newValue }
    }
}
