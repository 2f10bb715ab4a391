// SPDX-License-Identifier: Apache-2.0
import Fields

/// An object of any kind.
package struct TopologyObject: Sendable, Equatable {
    /// Nearly all objects of a large topology are ports. Their own case spares them the calls through the protocol.
    private enum Storage {
        case port(Port)
        indirect case other(any ObjectType)
    }
    private var storage: Storage

    package init(_ port: Port) { storage = .port(port) }

    package init(_ content: any ObjectType) { storage = content.as(Port.self).map { .port($0) } ?? .other(content) }

    package var content: any ObjectType {
        get {
            switch storage {
            case .port(let port): port
            case .other(let content): content
            }
        }
        set { self = TopologyObject(newValue) }
    }

    /// Reads an object, and reports mistakes to `reading`.
    ///
    /// - Parameters:
    ///   - others: further keys, which the caller reads.
    ///   - base: keeps the fields that the value leaves out; otherwise they get their defaults.
    package init(
        _ key: ObjectKey, from value: Value, _ reading: Reading, in topology: Topology, besides others: [String] = [],
        onto base: TopologyObject? = nil
    ) {
        func read<T: ObjectType>(_: T.Type) -> any ObjectType {
            var object = base?.as(T.self) ?? T(key)
            object.inherit(from: topology, value, reading.dialect)
            let name = key.name
            let scope = Scope(reading, key.isLabeledByName ? name : key.label, path: name)
            _ = reading.resolvingNames(of: key.path.tenant, in: topology) { object.read(value, scope, besides: others) }
            object.restoreOwnedFields(from: topology)
            return object
        }
        self.init(key.kind == Port.kind ? read(Port.self) : read(key.kind.type))
    }

    package var key: ObjectKey { self.as(Port.self)?.key ?? content.key }
    package var kind: ObjectKind { self.as(Port.self) != nil ? Port.kind : type(of: content).kind }

    /// See ``ObjectType/assignedKey``.
    package var assignedKey: UInt32? {
        get { self.as(Port.self)?.tunnelKey ?? content.assignedKey }
        set { if newValue != assignedKey { content.assignedKey = newValue } }
    }

    package func `as`(_: Port.Type) -> Port? { if case .port(let port) = storage { port } else { nil } }

    package func `as`<T: ObjectType>(_: T.Type = T.self) -> T? { content.as(T.self) }

    /// The fields as manifests or the API have them.
    package func value(_ style: Style) -> Value {
        func write(_ object: some ObjectType) -> Value { object.value(style) }
        return write(content)
    }

    /// The fields as the API has them, after a JSON merge patch.
    package func value(patchedBy patch: Value) -> Value {
        var value = value(.api)
        // A new MAC is configured, whatever the old one was.
        if patch["mac"] != nil { value["macSource"] = nil }
        value = value.merging(patch)
        // An owner that is only left out would stay.
        if patch["owner"]?.isNull == true { value["owner"] = "none" }
        if patch["workloads"]?.isNull == true, kind == Bridge.kind { value["workloads"] = [] }
        if patch["strict"]?.isNull == true, kind == Protection.kind { value["strict"] = false }
        return value
    }

    /// See ``Record/keepSecrets(of:)``.
    package mutating func keepSecrets(of old: TopologyObject?) {
        func keep<T: ObjectType>(_ new: inout T) { if let old = old?.as(T.self) { new.keepSecrets(of: old) } }
        keep(&content)
    }

    /// See ``Record/hiddenSecret``.
    package var hiddenSecret: String? { content.hiddenSecret }

    /// Describes a change from `old` that only operators may make; `nil` if the object's tenant may make it.
    package func reservedChange(from old: TopologyObject?) -> String? {
        func find<T: ObjectType>(_ new: T) -> String? {
            let old = old?.as(T.self)
            return T.keys.reservedChange(from: [(old ?? T(key)).value(.api)], to: [new.value(.api)])
                ?? new.reservedChange(from: old)
        }
        return find(content)
    }

    /// Describes what keeps tenants from deleting the object; `nil` if its tenant may.
    package var reservedDeletion: String? {
        kind.type.keys.first { $0.access == .operatorsEnforce && value(.api)[$0.apiName] != nil }?.name
            ?? content.reservedDeletion
    }

    package static func == (a: TopologyObject, b: TopologyObject) -> Bool {
        if let port = a.as(Port.self) { return port == b.as(Port.self) }
        func equals<T: ObjectType>(_ object: T) -> Bool {
            guard let other = b.as(T.self) else { return false }
            return object == other
        }
        return equals(a.content)
    }
}

extension ObjectType {
    /// Cheaper than a dynamic cast.
    fileprivate func `as`<T: ObjectType>(_: T.Type) -> T? {
        Self.self == T.self ? unsafeBitCast(self, to: T.self) : nil
    }
}
