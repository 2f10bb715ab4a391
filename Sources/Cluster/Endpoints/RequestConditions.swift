// SPDX-License-Identifier: Apache-2.0
import Fields
import NIOHTTP1
import Store
import Topology

/// `If-Match` and `If-None-Match` of a request (RFC 9110 section 13.1). An object's entity tag is its revision.
package struct RequestConditions: Sendable {
    /// The listed tags without quotes, or `*`. Empty without the field.
    package private(set) var match: [String] = []
    private var noneMatch: [String] = []

    package init() {}

    init(_ fields: HTTPHeaders) {
        func tags(_ name: String) -> [String] {
            guard fields.contains(name: name) else { return [] }
            let listed = fields[canonicalForm: name].map { String($0.filter { $0 != "\"" }) }
            // An empty field must not pass for no condition.
            return listed.isEmpty ? [""] : listed
        }
        match = tags("if-match")
        noneMatch = tags("if-none-match").map { $0.hasPrefix("W/") ? String($0.dropFirst(2)) : $0 }
    }

    var isEmpty: Bool { match.isEmpty && noneMatch.isEmpty }

    /// Whether `If-None-Match` names a revision. Revision 0 is that of an object that doesn't exist.
    func excludes(_ revision: UInt64) -> Bool { revision != 0 && Self.names(revision, noneMatch) }

    /// Throws 412 unless `If-Match` allows a revision.
    private func requireMatch(_ key: ObjectKey, _ revision: UInt64) throws(APIError) {
        if let odd = match.first(where: { $0 != "*" && UInt64($0) == nil }) {
            throw .badRequest("If-Match is \"\(odd)\": use the revision that was read")
        }
        if !match.isEmpty, !Self.names(revision, match) { throw Self.unmet(key, revision) }
    }

    /// Makes a change depend on the conditions. The draft pins the revision that they were compared with.
    func impose(on key: ObjectKey, _ draft: inout Draft) throws(APIError) {
        guard !isEmpty else { return }
        _ = draft.old(key)
        let revision = draft.state.version(of: key)?.modified ?? 0
        if excludes(revision) { throw Self.unmet(key, revision) }
        // Only the log is sure to know a revision that another node has just reported.
        guard match.count == 1, let wanted = UInt64(match[0]) else { return try requireMatch(key, revision) }
        draft.conditions.append(.revision(key, wanted))
    }

    private static func names(_ revision: UInt64, _ tags: [String]) -> Bool {
        tags.contains { $0 == "*" ? revision != 0 : UInt64($0) == revision }
    }

    private static func unmet(_ key: ObjectKey, _ revision: UInt64) -> APIError {
        let reason = revision == 0 ? "doesn't exist" : "exists, with revision \(revision)"
        var error = APIError(.conflict, [Problem(key, reason, remedy: "read it again, or leave the condition out")])
        error.status = 412
        return error
    }
}
