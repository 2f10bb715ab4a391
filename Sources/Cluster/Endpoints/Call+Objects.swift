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

    /// Throws the mistakes of a reading, if it has any.
    package func check(_ reading: Reading) throws(APIError) {
        if reading.mistakes.isEmpty { return }
        throw APIError(
            .invalid,
            reading.mistakes.prefix(ManifestLimits.mistakes).map { Problem($0.object, $0.reason, remedy: $0.remedy) })
    }

    /// Reads an object that is to replace the current one, with what clients don't send back of that.
    ///
    /// - Parameter patch: what the client sent, if `value` is the result of a merge.
    package func object(_ key: ObjectKey, from value: Value, patch: Value? = nil, _ draft: inout Draft) throws(APIError)
        -> TopologyObject
    {
        // Before reading, whose mistakes might tell about another tenant.
        try mayWrite(key.tenant)
        if key.kind == Port.kind { try refuseBGPSecrets(in: patch ?? value) }
        let old = draft.old(key)
        let reading = Reading(.api)
        var object = TopologyObject(key, from: value, reading, in: draft.topology, besides: key.kind.ignoredKeys)
        try check(reading)
        object.keepSecrets(of: old)
        object.keepRecords(of: old, isMoving: try flag("moves"))
        return object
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
