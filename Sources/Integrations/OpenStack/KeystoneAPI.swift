// SPDX-License-Identifier: Apache-2.0
import Answers
import Endpoints
import Fields
import HTTP
import NIOHTTP1
import Neutron
import Store

/// The part of OpenStack's Identity API v3 that clients need to log in. Their password is an access key, and so is the token
/// that they get: a token ends with its key, and the node stores nothing.
package struct KeystoneAPI: ForeignAPI {
    private let replica: Replica

    private static let root = "/identity"
    /// Clients log in again after this time.
    private static let tokenSeconds: Int64 = 3600

    package init(_ replica: Replica) { self.replica = replica }

    package func endpoint(for head: HTTPRequestHead, _ target: RequestTarget, isLocal: Bool) -> Endpoint? {
        guard (target.path + "/").hasPrefix(Self.root + "/") else { return nil }
        let path = target.path.split(separator: "/").dropFirst().joined(separator: "/")
        let origin = head.origin(isLocal: isLocal)
        return Endpoint(.open, .usual) { call in
            do throws(APIError) { return try answer(head, path, call, origin) } catch {
                var reply = Reply.json(
                    ["error": ["code": .integer(error.status), "message": .string(error.message)]] as Value,
                    status: error.status)
                reply.refusal = error.detail
                return reply
            }
        }
    }

    private func answer(_ head: HTTPRequestHead, _ path: String, _ call: Call, _ origin: String) throws(APIError)
        -> Reply
    {
        let version: Value = [
            "id": "v3.0", "status": "stable", "links": [["rel": "self", "href": .string("\(origin)\(Self.root)/v3/")]],
        ]
        switch (head.method, path) {
        case (.GET, ""): return .json(["versions": ["values": [version]]] as Value)
        case (.GET, "v3"): return .json(["version": version] as Value)
        case (.GET, "v3/auth/tokens"):
            return try token(for: head.headers.first(name: "x-subject-token") ?? "", scope: nil, origin, status: 200)
        case (.POST, "v3/auth/tokens"):
            guard let auth = (try? Value(json: call.body.bytes))?["auth"], let identity = auth["identity"] else {
                throw .badRequest("the body needs JSON with auth and identity")
            }
            let secrets = [
                identity["password"]?["user"]?["password"], identity["token"]?["id"],
                identity["application_credential"]?["secret"],
            ]
            let project = auth["scope"]?["project"]
            return try token(
                for: secrets.compactMap { $0?.text }.first ?? "", scope: (project?["id"] ?? project?["name"])?.text,
                origin, status: 201)
        // Clients look up the id of a project by its name. They are the same here, and a project needs no record.
        case (.GET, _) where path.hasPrefix("v3/projects/"):
            return .json(["project": Self.named(String(path.dropFirst("v3/projects/".count)))] as Value)
        default:
            throw APIError(
                404, "not-found", "Not found",
                "this is not a full Keystone: manage users and projects with selvage cluster keys")
        }
    }

    private func token(for key: String, scope: String?, _ origin: String, status: Int) throws(APIError) -> Reply {
        let credential = Credential(key: key)
        let caller: Caller
        // The log of refusals knows only the credentials in a request's header.
        do { caller = try Caller(credential, replica) } catch {
            throw .unauthorized("\(credential.claim): \(error.detail)")
        }
        let project = caller.tenant ?? NeutronRequest.operatorsProject
        if let scope, scope != project {
            throw .unauthorized("\(caller.name) belongs to project \(project): specify that project, or none")
        }
        let now = replica.timeOfDay.now
        let token: Value = [
            "methods": ["password"], "issued_at": .string(rfc3339(now)),
            "expires_at": .string(rfc3339(now + Self.tokenSeconds)),
            "user": Self.named(caller.name), "project": Self.named(project),
            "roles": [Self.named(caller.role == .operator ? "admin" : caller.role == .viewer ? "reader" : "member")],
            "catalog": [
                Self.service("network", at: origin + NeutronAPI.root), Self.service("identity", at: origin + Self.root),
            ],
        ]
        var reply = Reply.json(["token": token] as Value, status: status)
        reply.headers.append(("X-Subject-Token", key))
        return reply
    }

    private static func named(_ name: String) -> Value {
        ["id": .string(name), "name": .string(name), "domain": ["id": "default", "name": "Default"]]
    }

    private static func service(_ type: Value, at url: String) -> Value {
        let endpoints = ["public", "internal", "admin"].map { (interface: Value) -> Value in
            [
                "id": interface, "interface": interface, "region": "RegionOne", "region_id": "RegionOne",
                "url": .string(url),
            ]
        }
        return ["id": type, "type": type, "name": type, "endpoints": .array(endpoints)]
    }
}
