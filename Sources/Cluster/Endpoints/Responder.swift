// SPDX-License-Identifier: Apache-2.0
import Fields
import HTTP
import Linux
import Log
import Manifest
import NIOCore
import NIOHTTP1
import Store
import TLS
import Topology

/// Finds the endpoint of a request and checks the caller's access. Each failure becomes a problem report (RFC 9457).
package final class APIResponder: Responder {
    /// Maximum size of a request's body, in bytes.
    package static let bodyLimit = 8 << 20
    /// The same for endpoints without authentication.
    static let openBodyLimit = 64 << 10

    private let routes: [SharedEndpoint]
    private let tree: RouteTree
    private let foreign: @Sendable (HTTPRequestHead, RequestTarget) -> Endpoint?
    private let identify: @Sendable (Credential) throws(APIError) -> Caller
    private let isLagging: @Sendable () -> Bool
    private let onCertificate: @Sendable (Certificate) -> Void
    fileprivate let refusals: RefusalLog?

    /// - Parameters:
    ///   - foreign: finds the endpoint for a path that none of `endpoints` has.
    ///   - onCertificate: called for each connection whose client presents one.
    ///   - isLagging: whether `identify` may accept a credential that was revoked a while ago.
    package init(
        _ endpoints: [Endpoint], foreign: @escaping @Sendable (HTTPRequestHead, RequestTarget) -> Endpoint?,
        onCertificate: @escaping @Sendable (Certificate) -> Void = { _ in },
        refusals: RefusalLog? = nil, isLagging: @escaping @Sendable () -> Bool = { false },
        identify: @escaping @Sendable (Credential) throws(APIError) -> Caller
    ) {
        routes = endpoints.map(SharedEndpoint.init)
        tree = RouteTree(endpoints.map(\.path))
        self.foreign = foreign
        self.onCertificate = onCertificate
        self.refusals = refusals
        self.isLagging = isLagging
        self.identify = identify
    }

    package func makeGate(for client: HTTPClient) -> any RequestGate {
        if let certificate = client.certificate { onCertificate(certificate) }
        return Gate(self, client)
    }

    package func handshakeFailed(_ client: HTTPClient, _ error: TLSError) {
        refusals?.note(from: client.origin, "the handshake failed: \(error)")
    }

    package func reply(to fault: RequestFault) -> Reply {
        let error: APIError =
            switch fault {
            case .malformed(let reason): .badRequest("it isn't HTTP/1.1: \(reason)")
            case .headTooLarge:
                .init(431, "too-large", "The request is too large", "its header fields have over 32 KiB")
            case .tooManyConnections(let owner, let limit):
                .init(
                    429, "too-many", "Too many connections",
                    "\(owner) has \(limit) connections to this node: close some, or use another key")
            }
        return .error(error)
    }

    fileprivate func accept(_ head: HTTPRequestHead, _ credential: Credential, from origin: String?) throws(APIError)
        -> AcceptedRequest
    {
        guard let target = RequestTarget(head.uri) else { throw APIError.badRequest("the path is not text") }
        let (candidates, names) = tree.find(target.path)
        let other = candidates.isEmpty ? foreign(head, target) : nil
        guard !candidates.isEmpty || other != nil else {
            throw APIError(404, "not-found", "Not found", "\(target.path): no such path")
        }
        // HEAD is served wherever GET is (RFC 9110 section 9.1).
        let method = head.method == .HEAD ? "GET" : head.method.rawValue
        var found = other.map(SharedEndpoint.init)
        for index in candidates where routes[index].method == method { found = routes[index] }
        guard let route = found else {
            let allowed = candidates.map { routes[$0].method }.sorted().joined(separator: ", ")
            var error = APIError(
                405, "method", "Method not allowed", "\(head.method) \(target.path): use \(allowed)")
            error.headers = [("Allow", allowed)]
            throw error
        }
        // Open endpoints don't authenticate, so that a stale key can't fail there.
        let access = route.endpoint.access
        var caller = access == .open ? Caller(.other("you"), role: nil) : try identify(credential)
        // A browser presents its certificate for the requests of any site, unlike a key.
        if access != .open, case .client = credential,
            head.headers.first(name: "sec-fetch-site")?.hasSuffix("-site") == true
        {
            throw APIError(403, "forbidden", "Permission denied", "cross-site requests aren't allowed")
        }
        caller.origin = origin
        switch access {
        case .open: break
        case .known, .operator:
            guard let role = caller.role else {
                throw APIError(
                    401, "unauthorized", "Not authenticated",
                    "use a client certificate issued by the cluster's CA, or an API key: Authorization: Bearer ...")
            }
            if access == .operator, role != .operator {
                throw APIError(
                    403, "forbidden", "Permission denied", "\(caller.name) is \(role); this is for operators")
            }
        }
        let toleratesLag =
            access == .open
            || method == "GET" && access == .known && other == nil
                && (target.query["stale"] == "true" || route.endpoint.path == "/metrics")
        if !toleratesLag, isLagging() { throw APIError.lagging }
        var call = Call(
            caller: caller, path: names, query: target.query,
            conditions: RequestConditions(head.headers),
            lastEventID: head.headers.first(name: "last-event-id"), body: ByteBuffer())
        call.isStillKnown = { [identify, isLagging, role = caller.role] in
            (try? identify(credential))?.role == role && (toleratesLag || !isLagging())
        }
        if !call.query.isEmpty, other == nil, let problem = route.endpoint.problem(in: call.query) {
            throw APIError.badRequest(problem)
        }
        return AcceptedRequest(route, call, line: (method, target.path), type: head.headers.first(name: "content-type"))
        {
            [refusals, uri = head.uri] status, reason in
            refusals?.note(status, reason, of: credential, from: origin, request: "\(method) \(uri)")
        }
    }
}

/// Remembers the credential of a connection's last request: hashing a key or reading a certificate takes a tenth of a request.
private final class Gate: RequestGate {
    private let responder: APIResponder
    private let client: HTTPClient
    private var last: (authorization: String?, credential: Credential)

    init(_ responder: APIResponder, _ client: HTTPClient) {
        self.responder = responder
        self.client = client
        last = (nil, Credential(authorization: nil, client))
    }

    func admit(_ head: HTTPRequestHead) -> Admission {
        // OpenStack's clients have a field of their own.
        let field =
            head.headers.first(name: "authorization") ?? head.headers.first(name: "x-auth-token").map { "Bearer \($0)" }
        // In constant time: behind a proxy, the last key may be that of another client.
        if !isSame(field, last.authorization) { last = (field, Credential(authorization: field, client)) }
        do { return .accepted(try responder.accept(head, last.credential, from: client.origin)) } catch {
            responder.refusals?.note(
                error.status, error.detail, of: last.credential, from: client.origin,
                request: "\(head.method.rawValue) \(head.uri)")
            return .refused(.error(error))
        }
    }

    private func isSame(_ a: String?, _ b: String?) -> Bool {
        guard let a, let b else { return a == nil && b == nil }
        return Cryptography.areEqual(a, b)
    }
}

/// An endpoint that requests refer to, rather than copy.
private final class SharedEndpoint: Sendable {
    let endpoint: Endpoint
    let method: String

    init(_ endpoint: Endpoint) { (self.endpoint, method) = (endpoint, endpoint.method.rawValue) }
}

private final class AcceptedRequest: PendingRequest {
    private let route: SharedEndpoint
    private let call: Call
    private let line: (method: String, path: String)
    private let type: String?
    /// Gets the status and reason of a failure.
    private let onFailure: @Sendable (Int, String) -> Void
    /// Lower for endpoints that are open or expect no body.
    let bodyLimit: Int

    fileprivate init(
        _ route: SharedEndpoint, _ call: Call, line: (method: String, path: String), type: String?,
        onFailure: @escaping @Sendable (Int, String) -> Void
    ) {
        self.line = line
        self.onFailure = onFailure
        (self.route, self.call, self.type) = (route, call, type)
        let limit = route.endpoint.access == .open ? APIResponder.openBodyLimit : APIResponder.bodyLimit
        bodyLimit = route.endpoint.body == nil ? 4096 : limit
    }

    var owner: String? { call.caller.role == nil ? nil : call.caller.name }

    var share: String? { call.caller.role == .operator ? nil : call.caller.role?.description }

    var tooLarge: Reply {
        let limit = route.endpoint.body?.type == "application/yaml" ? ManifestLimits.bytes : bodyLimit
        return .error(
            APIError(413, "too-large", "The request is too large", "at most \(limit) bytes; send less at once"))
    }

    func effort(bytes: Int) -> Effort {
        if bytes > 4096 { return bytes > 64 << 10 ? .long : .usual }
        // The checks of a tenant's change may walk over all its objects.
        return route.endpoint.effort == .brief && call.caller.tenant != nil ? .usual : route.endpoint.effort
    }

    func answer(_ body: ByteBuffer) async -> Reply {
        let reply = await handle(body)
        // Neither query nor body, which may contain secrets.
        Log.api.debug(
            "request handled",
            metadata: [
                "method": "\(line.method)", "path": "\(line.path.prefix(200))", "status": "\(reply.status)",
                "caller": "\(owner ?? "anonymous")",
            ])
        return reply
    }

    private func handle(_ body: ByteBuffer) async -> Reply {
        do {
            try Task.checkCancellation()
            let reply = try await route.endpoint.handle(try completed(with: body))
            // Foreign protocols make their own errors.
            if reply.status >= 400 {
                onFailure(reply.status, reply.refusal ?? "not permitted")
            }
            return reply
        } catch {
            let failure = APIError(error)
            onFailure(failure.status, failure.detail)
            return .error(failure)
        }
    }

    private func completed(with body: ByteBuffer) throws(APIError) -> Call {
        // A client may hold back its body for as long as it likes.
        guard call.caller.role == nil || call.isStillKnown() else { throw .credentialEnded }
        var call = call
        (call.body, call.json) = (body, try check(body))
        return call
    }

    /// Checks the body against the schema in the OpenAPI document. An unknown field is an error.
    private func check(_ bytes: ByteBuffer) throws(APIError) -> Value {
        guard let body = route.endpoint.body else { return .null }
        guard body.type.hasSuffix("json") else { return .null }
        if type != body.type, let type = type?.split(separator: ";").first?.lowercased(),
            ![body.type, "application/json"].contains(type)
        {
            throw APIError(415, "media-type", "Content type not supported", "content type \(type): use \(body.type)")
        }
        let text: String?
        do { text = try TextFile.decode(bytes.bytes) } catch { throw APIError(error) }
        guard let text else { throw APIError.badRequest("the body isn't UTF-8 text: \(TextFile.remedy)") }
        let value: Value
        do { value = try Value(json: Array(text.utf8)) } catch {
            throw APIError.badRequest("the body isn't valid JSON: \(error)")
        }
        if let problem = body.schema.problem(value) { throw APIError.badRequest(problem) }
        return value
    }
}

extension Endpoint {
    /// Reports a query parameter that is unknown or has a wrong value.
    fileprivate func problem(in query: [String: String]) -> String? {
        for parameter in parameters where parameter.place == .query {
            if let problem = query[parameter.name].flatMap({ parameter.schema.problem(text: $0, at: parameter.name) }) {
                return problem
            }
        }
        let known = parameters.filter { $0.place == .query }.map(\.name)
        guard let unknown = query.keys.sorted().first(where: { !known.contains($0) }) else { return nil }
        let near = known.first { $0.lowercased() == unknown.lowercased() || $0 == unknown + "s" || $0 + "s" == unknown }
        let remedy =
            if let near {
                "did you mean \(near)?"
            } else {
                known.isEmpty ? "this path takes none" : "use \(known.joined(separator: ", "))"
            }
        return "\(unknown) isn't a parameter of \(method.rawValue) \(path): \(remedy)"
    }
}
