// SPDX-License-Identifier: Apache-2.0
import Fields

/// A refusal, as OpenStack's clients expect it.
package struct NeutronError: Error, CustomStringConvertible {
    package let status: Int
    let type: String
    package let description: String

    package init(_ status: Int, _ type: String, _ message: String) {
        (self.status, self.type, description) = (status, type, message)
    }

    package var body: Value {
        ["NeutronError": ["type": .string(type), "message": .string(description), "detail": ""]]
    }

    static func invalid(_ message: String) -> Self { .init(400, "BadRequest", message) }
    static func forbidden(_ what: String) -> Self {
        .init(403, "PolicyNotAuthorized", "\(what) needs the role operator")
    }
    static func notFound(_ kind: Resource, _ id: String) -> Self {
        .init(404, "\(kind.title)NotFound", "\(kind.title) \(id) could not be found")
    }
    static func inUse(_ kind: Resource, _ id: String, by user: String) -> Self {
        .init(409, "\(kind.title)InUse", "\(kind.title) \(id) is in use by \(user): remove that first")
    }
}
