// SPDX-License-Identifier: Apache-2.0
import Fields
import Wire

/// The kind and name of an object.
package struct ObjectKey: Hashable, Sendable, Comparable, CustomStringConvertible {
    package let kind: ObjectKind
    /// The name's parts, from the tenant's place on; those that the kind doesn't have are empty.
    package let portPath: PortPath
    private var first: String { portPath.device.tenant }
    private var second: String { portPath.device.name }
    private var third: String { portPath.name }

    init(_ kind: ObjectKind, parts first: String, _ second: String = "", _ third: String = "") {
        (self.kind, portPath) = (kind, PortPath(device: DevicePath(tenant: first, name: second), name: third))
    }

    package init(_ kind: ObjectKind, _ path: DevicePath) { self.init(kind, parts: path.tenant, path.name) }

    /// Reads a name such as `acme/web/vm1`; `nil` if the kind has names of another form.
    package init?(_ kind: ObjectKind, _ name: String) { self.init(kind, checking: name.pieces(between: "/")) }

    package init?(_ kind: ObjectKind, checking parts: [String]) {
        guard parts.count == kind.naming.rawValue, parts.allSatisfy({ isValidName($0) }) else { return nil }
        self.init(kind, parts: parts[0], parts.count > 1 ? parts[1] : "", parts.count > 2 ? parts[2] : "")
    }

    package static func port(_ path: PortPath) -> ObjectKey {
        ObjectKey(Port.kind, parts: path.device.tenant, path.device.name, path.name)
    }
    package static func host(_ name: String) -> ObjectKey { ObjectKey(Host.kind, parts: name) }

    /// A part of the name, from 0.
    package func part(_ index: Int) -> String { index == 0 ? first : index == 1 ? second : third }
    /// As in `acme/web/vm1`.
    package var name: String {
        kind.naming == .plain ? first : kind.naming == .ofTenant ? path.description : portPath.description
    }
    /// The last part of the name.
    package var ownName: String { kind.naming == .plain ? first : kind.naming == .ofTenant ? second : third }
    /// `nil` for objects of operators.
    package var tenant: String? { kind.naming == .plain ? nil : first }
    /// The path of a tenant's object, or of a port's device.
    package var path: DevicePath { portPath.device }

    /// As in `port acme/web/vm1`.
    package var description: String { "\(kind.words) \(name)" }
    /// The object in a ``Problem``. Devices, ports, hosts and zones go without their kind.
    package var label: String { isLabeledByName ? name : description }
    var isLabeledByName: Bool { (kind.naming != .ofTenant || kind.layout == .devices) && kind.layout != .inTenant }

    package static func < (a: ObjectKey, b: ObjectKey) -> Bool {
        a.kind.rank == b.kind.rank ? a.portPath < b.portPath : a.kind.rank < b.kind.rank
    }
}

extension ObjectKey: NameKey {
    package static func == (a: ObjectKey, b: ObjectKey) -> Bool { a.kind === b.kind && a.portPath == b.portPath }

    func add(to hash: inout NameHash) {
        hash.add(UInt64(kind.code), 0)
        portPath.add(to: &hash)
    }

    package func hash(into hasher: inout Hasher) { hasher.combine(nameHash) }
}
