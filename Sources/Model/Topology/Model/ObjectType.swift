// SPDX-License-Identifier: Apache-2.0
import Fields

/// The declaration of a kind of object: ``kind`` and ``Record/fields``. All other requirements have defaults.
package protocol ObjectType: Record {
    static var kind: ObjectKind { get }
    /// The columns of `selvage get` between name and revision. Default: all fields.
    static var columns: [Column] { get }
    /// The table that `selvage get` prints for a single object, given as JSON, if it lists the object's parts.
    static func details(of object: Value) -> (columns: [Column], rows: [Value])?

    /// The object with all defaults.
    init(_ key: ObjectKey)
    var key: ObjectKey { get }
    /// The tunnel key or entry port that the cluster assigns, 0 before it has; `nil` if the kind has none.
    var assignedKey: UInt32? { get set }
    /// The program that manages the object. `apply`, `diff` and `export` leave such objects alone.
    var manager: String? { get }
    /// Always empty, except in an ``OwnableObject``.
    var ownership: Ownership { get set }

    /// Sets the defaults that depend on other objects, before `given` is read.
    mutating func inherit(from topology: Topology, _ given: Value, _ dialect: Dialect)
    /// Sets the fields that only the cluster changes, after a client's value was read.
    mutating func restoreOwnedFields(from topology: Topology)
    /// Checks what single fields can't. All nodes must come to the same result.
    func check(in topology: Topology, _ found: inout [Problem])
    /// Describes a change that tenants may not make, where that depends on values and not only on the field.
    func reservedChange(from old: Self?) -> String?
    /// Describes what keeps tenants from deleting the object, where that depends on values.
    var reservedDeletion: String? { get }
    /// The object as `export` writes it.
    func exported(from topology: Topology) -> Self
}

/// An object named `tenant/name`.
package protocol TenantObject: ObjectType {
    var path: DevicePath { get }
    init(path: DevicePath)
}

extension TenantObject {
    package init(_ key: ObjectKey) { self.init(path: key.path) }
    package var key: ObjectKey { ObjectKey(Self.kind, path) }
}

/// An object of operators, with a plain name.
package protocol OperatorObject: ObjectType {
    var name: String { get }
    init(name: String)
}

extension OperatorObject {
    package init(_ key: ObjectKey) { self.init(name: key.name) }
    package var key: ObjectKey { ObjectKey(Self.kind, parts: name) }
}

extension ObjectType {
    package static var blank: Self { Self(ObjectKey(kind, parts: "")) }
    package static var keys: [Key] { fields.map { $0.key } }
    package static var columns: [Column] { keys.written(in: .api).map { Column($0.apiName) } }
    package static func details(of object: Value) -> (columns: [Column], rows: [Value])? { nil }
    package var assignedKey: UInt32? {
        get { nil }
        set {}
    }
    package var manager: String? { ownership.owner ?? Ownership.impliedOwner(of: key.tenant) }
    package var ownership: Ownership {
        get { Ownership() }
        set {}
    }
    package mutating func inherit(from topology: Topology, _ given: Value, _ dialect: Dialect) {}
    package mutating func restoreOwnedFields(from topology: Topology) {}
    package func check(in topology: Topology, _ found: inout [Problem]) {}
    package func reservedChange(from old: Self?) -> String? { nil }
    package var reservedDeletion: String? { nil }
    package func exported(from topology: Topology) -> Self { self }
}
