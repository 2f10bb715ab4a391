// SPDX-License-Identifier: Apache-2.0
import Fields

/// The name of a bridge or router: `tenant/device`.
public struct DevicePath: Hashable, Sendable, Comparable, CustomStringConvertible {
    package let tenant: String
    /// Name of the device inside the tenant.
    package let name: String

    /// A path of two names; see ``isValidName(_:)``.
    package init(tenant: String, name: String) {
        self.tenant = tenant
        self.name = name
    }

    /// Reads `tenant/device`.
    package init?(_ text: some StringProtocol) {
        let parts = text.split(separator: "/", omittingEmptySubsequences: false)
        guard parts.count == 2, isValidName(parts[0]), isValidName(parts[1]) else { return nil }
        self.init(tenant: String(parts[0]), name: String(parts[1]))
    }

    /// `tenant/device`.
    public var description: String { "\(tenant)/\(name)" }

    public static func < (a: DevicePath, b: DevicePath) -> Bool { (a.tenant, a.name) < (b.tenant, b.name) }
}

/// The name of a port: `tenant/device/port`.
public struct PortPath: Hashable, Sendable, Comparable, CustomStringConvertible {
    package let device: DevicePath
    /// Name of the port on its device.
    package let name: String

    package init(device: DevicePath, name: String) {
        self.device = device
        self.name = name
    }

    /// Reads `tenant/device/port`.
    package init?(_ text: some StringProtocol) {
        let parts = text.split(separator: "/", omittingEmptySubsequences: false)
        guard parts.count == 3, parts.allSatisfy({ isValidName($0) }) else { return nil }
        self.init(device: DevicePath(tenant: String(parts[0]), name: String(parts[1])), name: String(parts[2]))
    }

    /// `tenant/device/port`.
    public var description: String { "\(device)/\(name)" }

    public static func < (a: PortPath, b: PortPath) -> Bool { (a.device, a.name) < (b.device, b.name) }
}

/// A 64-bit hash of a name that is the same on every node and in every run (FNV-1a with a finishing mix).
package func stableHash(_ text: String) -> UInt64 {
    // A variable: its bytes are read in place, a constant's one by one.
    var text = text
    var hash = text.withUTF8 { bytes in
        bytes.reduce(0xcbf2_9ce4_8422_2325 as UInt64) { ($0 ^ UInt64($1)) &* 0x100_0000_01b3 }
    }
    hash ^= hash >> 33
    hash = hash &* 0xff51_afd7_ed55_8ccd
    hash ^= hash >> 33
    return hash
}

/// Whether a text is `device/port`.
func isLocalPort(_ text: String) -> Bool {
    let parts = text.split(separator: "/", omittingEmptySubsequences: false)
    return parts.count == 2 && parts.allSatisfy { isValidName($0) }
}
