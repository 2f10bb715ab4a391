// SPDX-License-Identifier: Apache-2.0
import Fields
import FoundationEssentials
import Linux
import Manifest
import Store

/// The address and the credentials of an API server: the current context of a kubeconfig file.
package struct Kubeconfig: Sendable, Equatable {
    enum Source: Sendable, Equatable {
        case file(String)
        case inline(String)

        func read() throws -> String {
            switch self {
            case .inline(let text): return text
            case .file(let path):
                guard let bytes = try Files.read(path) else { throw KubernetesError("\(path) doesn't exist") }
                guard let text = try TextFile.decode(bytes) else {
                    throw KubernetesError("\(path) isn't UTF-8 text; \(TextFile.remedy)")
                }
                return text
            }
        }
    }

    var host: String
    var port: Int
    /// Proxies such as Rancher's serve a cluster below a path.
    var pathPrefix: String
    var serverName: String?
    var authority: Source
    var token: Source?
    var certificate: Source?
    var key: Source?

    init(server: String, authority: Source) throws {
        // URLComponents needs ICU for host names, which the program doesn't link.
        let parts = server.split(separator: "/").dropFirst().map(String.init)
        guard server.hasPrefix("https://"), let first = parts.first,
            let address = splitAddress(first) ?? splitAddress(first + ":443")
        else { throw KubernetesError("the API server '\(server)' isn't a URL such as https://192.0.2.1:6443") }
        (host, port) = address
        pathPrefix = parts.dropFirst().map { "/" + $0 }.joined()
        self.authority = authority
    }

    /// - Parameter path: the file's own path, from which its relative paths start.
    package init(_ text: String, path: String) throws {
        func refusal(_ reason: String) -> KubernetesError { KubernetesError("\(path): \(reason)") }
        // The parser's message would quote a line, which may hold a secret.
        guard let root = (try? Value(json: Array(text.utf8))) ?? (try? YAMLReader.parse(text, file: path)) else {
            throw refusal("it is neither YAML nor JSON; check it with kubectl config view")
        }
        func string(_ value: Value?) -> String? { value?.text.flatMap { $0.isEmpty ? nil : $0 } }
        func entry(_ kind: String, _ name: Value?) throws -> Value {
            let found = (root[kind + "s"]?.items ?? []).filter { string(name) == nil || $0["name"]?.text == name?.text }
            guard found.count == 1, let entry = found[0][kind] else {
                throw refusal("no \(kind) is selected; choose one with kubectl config use-context")
            }
            return entry
        }
        func source(_ entry: Value, _ key: String) throws -> Source? {
            if let encoded = string(entry[key + "-data"]) {
                guard let data = Data(base64Encoded: encoded.filter { !$0.isWhitespace }) else {
                    throw refusal("\(key)-data isn't base64")
                }
                return .inline(String(decoding: data, as: UTF8.self))
            }
            let directory = path.lastIndex(of: "/").map { String(path[...$0]) } ?? ""
            return string(entry[key]).map { .file($0.hasPrefix("/") ? $0 : directory + $0) }
        }
        let context = try entry("context", root["current-context"])
        let (cluster, user) = (try entry("cluster", context["cluster"]), try entry("user", context["user"]))
        for key in ["exec", "auth-provider", "username", "as"] where user[key]?.isNull == false {
            throw refusal("a user with '\(key)' isn't supported; use a service account's token or a client certificate")
        }
        if string(cluster["proxy-url"]) != nil { throw refusal("proxy-url isn't supported; connect directly") }
        guard let authority = try source(cluster, "certificate-authority") else {
            throw refusal("the API server can't be verified; set certificate-authority")
        }
        try self.init(server: string(cluster["server"]) ?? "", authority: authority)
        serverName = string(cluster["tls-server-name"])
        token = try source(user, "tokenFile") ?? string(user["token"]).map { .inline($0) }
        (certificate, key) = (try source(user, "client-certificate"), try source(user, "client-key"))
        guard (certificate == nil) == (key == nil), token != nil || key != nil else {
            throw refusal("the user has no credentials; set token, tokenFile, or client-certificate and client-key")
        }
    }
}
