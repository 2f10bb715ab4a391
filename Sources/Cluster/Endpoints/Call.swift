// SPDX-License-Identifier: Apache-2.0
import Fields
import FoundationEssentials
import HTTP
import NIOCore
import Store

/// A parsed request.
package struct Call: Sendable {
    package var caller: Caller
    package var path: PathParameters
    /// Query parameters. The first of duplicate names wins.
    package var query: [String: String]
    package var conditions = RequestConditions()
    /// `Last-Event-ID`: the id of the last server-sent event that the client got before it lost its connection.
    var lastEventID: String?
    /// Whether a viewer only previews a change. It then passes the checks of write access.
    package var isPreviewByViewer = false
    package var body: ByteBuffer
    /// The body, if it is JSON. It fits the endpoint's schema.
    package var json = Value.null
    /// Whether the credentials are still valid: keys expire, and nodes are removed.
    package var isStillKnown: @Sendable () -> Bool = { true }

    package func part(_ name: String) -> String { path[name] ?? "" }

    package func flag(_ name: String) throws(APIError) -> Bool {
        switch query[name] {
        case nil, "false"?: return false
        case "true"?: return true
        case let other?: throw .badRequest("\(name) is \"\(other)\": use true or false")
        }
    }

    package func number(_ name: String, _ range: ClosedRange<Int>) throws(APIError) -> Int? {
        guard let text = query[name] else { return nil }
        guard let number = Int(text), range.contains(number) else {
            throw .badRequest("\(name) is \"\(text)\": use \(range.lowerBound) to \(range.upperBound)")
        }
        return number
    }

    /// The revision after which a watch resumes; `nil` unless the client is reconnecting.
    package var lastEvent: UInt64? {
        get throws(APIError) {
            guard let lastEventID, !lastEventID.isEmpty else { return nil }
            guard let revision = Int(lastEventID), revision >= 0 else {
                throw .badRequest("Last-Event-ID is \"\(lastEventID)\": use the id of an event of this watch")
            }
            return UInt64(revision)
        }
    }

    /// The body as a value of a type.
    package func decode<Value: Decodable>(_ type: Value.Type = Value.self) throws(APIError) -> Value {
        do { return try JSONDecoder().decode(type, from: Data(body.readableBytesView)) } catch {
            throw .badRequest("the request body is invalid: \(error)")
        }
    }

    /// The tenant that a request is limited to: by its query, or by the caller's role.
    package var tenant: String? {
        get throws(APIError) {
            let tenant = query["tenant"] ?? caller.tenant
            try mayRead(tenant)
            return tenant
        }
    }

    /// Requires read access to a tenant, or to everything for `nil`.
    package func mayRead(_ tenant: String?) throws(APIError) {
        switch caller.role {
        case .operator?, .viewer?: return
        case .tenant(let own)?: if tenant == own { return }
        case nil: break
        }
        throw .init(403, "forbidden", "Permission denied", "\(caller.name) sees only tenant \(caller.tenant ?? "none")")
    }

    /// Requires write access to a tenant, or to operator objects for `nil`.
    package func mayWrite(_ tenant: String?) throws(APIError) {
        switch caller.role {
        case .operator?: return
        case .tenant(let own)?: if tenant == own { return }
        case .viewer? where isPreviewByViewer: return
        case .viewer?: throw .init(403, "forbidden", "Permission denied", "\(caller.name) is read-only (role viewer)")
        case nil: break
        }
        throw .init(
            403, "forbidden", "Permission denied",
            "\(caller.name) may not change \(tenant.map { "objects of tenant \($0)" } ?? "hosts, zones, limits or other settings of the cluster")"
        )
    }
}
