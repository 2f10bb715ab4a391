// SPDX-License-Identifier: Apache-2.0
import Fields
import Machines
import Manifest
import Store
import Topology

/// Objects of the topology in requests and answers, and the caller's rights to them.
extension Call {
    /// Runs `body`, and throws the mistakes that it reports.
    package func reading<T>(_ body: (Reading) -> T) throws(APIError) -> T {
        let reading = Reading(.api)
        let result = body(reading)
        try check(reading)
        return result
    }

    private func check(_ reading: Reading) throws(APIError) {
        if reading.mistakes.isEmpty { return }
        throw APIError(
            .invalid,
            reading.mistakes.prefix(ManifestLimits.mistakes).map { Problem($0.object, $0.reason, remedy: $0.remedy) })
    }

    /// Reads an object that is to replace the current one, and checks that the caller may do so.
    package func object(_ key: ObjectKey, from value: Value, _ topology: Topology) throws(APIError) -> TopologyObject {
        try object(key, from: value, replacing: topology[key], topology)
    }

    func object(_ key: ObjectKey, from value: Value, replacing old: TopologyObject?, _ topology: Topology)
        throws(APIError) -> TopologyObject
    {
        try mayWrite(key.tenant)
        let reading = Reading(.api)
        var object = TopologyObject(key, from: value, reading, in: topology, besides: key.kind.ignoredKeys)
        try check(reading)
        object.keepSecrets(of: old)
        object.keepRecords(of: old, isMoving: try flag("moves"))
        try mayChange(key, to: object, topology)
        return object
    }

    /// Checks that the caller may replace an object, or with `nil` delete it.
    package func mayChange(_ key: ObjectKey, to object: TopologyObject?, _ topology: Topology) throws(APIError) {
        try mayWrite(key.tenant)
        if caller.tenant == nil, let secret = object?.hiddenSecret, topology[key]?.hiddenSecret == nil {
            throw .invalid(
                key.label, "\(secret) is hidden, as in the export of a tenant or viewer",
                "write the real one, or export as an operator")
        }
        // The addresses of a leg become routes of its host.
        let isLeg = caller.tenant != nil && topology[key]?.as(Port.self)?.owner == HostLeg.owner
        guard caller.tenant != nil,
            let change = isLeg
                ? "the host's attachment"
                : object == nil ? topology[key]?.reservedDeletion : object?.reservedChange(from: topology[key])
        else { return }
        throw .init(
            403, "forbidden", "Permission denied",
            "\(caller.name) may not change \(change) of \(key): leave it as selvage export shows it, or ask an operator"
        )
    }

    /// The operations that delete an object. Checks the caller's rights: the far ends of links may belong to others.
    package func deletion(of key: ObjectKey, cascade: Bool, _ topology: Topology) throws(APIError) -> [Transaction
        .Operation]
    {
        for key in [key] + (cascade ? topology.cascade(of: key) : []) { try mayChange(key, to: nil, topology) }
        let monitors = cascade && key.kind.layout == .devices ? [] : topology.monitors(on: key)
        return monitors.map { .delete($0, cascade: false) } + [.delete(key, cascade: cascade)]
    }
}

extension Caller {
    /// The only tenant that the caller may see; `nil`: all.
    package var tenant: String? { if case .tenant(let name)? = role { name } else { nil } }
    package var seesSecrets: Bool { role == .operator }

    /// An object as this caller sees it; with a topology, also the fields that follow from other objects.
    package func json(_ object: TopologyObject, _ version: ClusterState.Version?, in topology: Topology? = nil) -> Value
    {
        var members = object.value(Style(.api, hidesSecrets: !seesSecrets)).members
        members.append(.init("name", .string(object.key.name)))
        if let topology, let bridge = object.as(Bridge.self) {
            members.append(.init("mtu", .integer(topology.mtu(of: bridge))))
        }
        if let version {
            members.append(.init("created", .integer(Int(version.created))))
            members.append(.init("revision", .integer(Int(version.modified))))
        }
        return Value(.object(members))
    }
}
