// SPDX-License-Identifier: Apache-2.0
import Fields
import Wire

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

    public static func < (a: DevicePath, b: DevicePath) -> Bool {
        a.tenant == b.tenant ? a.name < b.name : a.tenant < b.tenant
    }
}

extension DevicePath: NameKey {
    public static func == (a: DevicePath, b: DevicePath) -> Bool {
        isSameName(a.name, b.name) && isSameName(a.tenant, b.tenant)
    }

    func add(to hash: inout NameHash) {
        hash.add(tenant)
        hash.add(name)
    }

    public func hash(into hasher: inout Hasher) { hasher.combine(nameHash) }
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
    public var description: String { String(path: device.tenant, device.name, name) }

    /// `device/port`, as the tenant's own objects name it.
    package var localName: String { "\(device.name)/\(name)" }

    /// The ``stableHash(_:)`` of a prefix followed by the description, without making that text.
    package func hashOfName(after prefix: String = "") -> UInt64 {
        let start = prefix.isEmpty ? StableHash() : StableHash().adding(prefix)
        return start.adding(device.tenant).addingSlash.adding(device.name).addingSlash.adding(name).value
    }

    public static func < (a: PortPath, b: PortPath) -> Bool {
        a.device == b.device ? a.name < b.name : a.device < b.device
    }
}

extension PortPath: NameKey {
    public static func == (a: PortPath, b: PortPath) -> Bool { isSameName(a.name, b.name) && a.device == b.device }

    func add(to hash: inout NameHash) {
        device.add(to: &hash)
        hash.add(name)
    }

    public func hash(into hasher: inout Hasher) { hasher.combine(nameHash) }
}

/// A 64-bit hash of a name that is the same on every node and in every run (FNV-1a with a finishing mix).
package func stableHash(_ text: String) -> UInt64 { StableHash().adding(text).value }

/// The same for two texts one after the other, without joining them.
package func stableHash(_ prefix: String, _ text: String) -> UInt64 { StableHash().adding(prefix).adding(text).value }

private struct StableHash {
    var state: UInt64 = 0xcbf2_9ce4_8422_2325

    func adding(_ text: String) -> StableHash {
        // A variable: its bytes are read in place, a constant's one by one.
        var (text, hash) = (text, self)
        text.withUTF8 { for byte in $0 { hash = hash.adding(byte: byte) } }
        return hash
    }

    var addingSlash: StableHash { adding(byte: UInt8(ascii: "/")) }

    @inline(__always)
    private func adding(byte: UInt8) -> StableHash { StableHash(state: (state ^ UInt64(byte)) &* 0x100_0000_01b3) }

    var value: UInt64 {
        let hash = (state ^ state >> 33) &* 0xff51_afd7_ed55_8ccd
        return hash ^ hash >> 33
    }
}

/// Whether a text is `device/port`.
func isLocalPort(_ text: String) -> Bool {
    let parts = text.split(separator: "/", omittingEmptySubsequences: false)
    return parts.count == 2 && parts.allSatisfy { isValidName($0) }
}
