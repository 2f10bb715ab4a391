// SPDX-License-Identifier: Apache-2.0
import Fields
import Foundation
import NIOCore
import NIOPosix
import TLS
import Testing

@testable import KubernetesController

struct KubernetesClientTests {
    /// Accepts only the token `new`.
    private final class Server: ChannelInboundHandler {
        typealias InboundIn = ByteBuffer
        private var request = ""

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            request += String(buffer: unwrapInboundIn(data))
            guard request.hasSuffix("\r\n\r\n") else { return }
            let status = request.contains("Bearer new\r\n") ? "200 OK" : "401 Unauthorized"
            context.writeAndFlush(
                NIOAny(ByteBuffer(string: "HTTP/1.1 \(status)\r\nContent-Length: 4\r\n\r\ntrue")), promise: nil)
        }
    }

    private func kubeconfig(cluster: String, user: String) -> String {
        """
        current-context: x
        contexts: [{name: other, context: {cluster: none}}, {name: x, context: {cluster: c, user: u}}]
        clusters: [{name: c, cluster: {\(cluster)}}]
        users: [{name: u, user: {\(user)}}]
        """
    }

    @Test func rotatedCredentialsAreUsedAndTheServerIsVerified() async throws {
        let (key, end) = (try PrivateKey(), Int64(4_000_000_000))
        let authority = try Authority(commonName: "ca", from: 0, until: end)
        var names = CertificateNames(commonName: "api")
        names.dns = ["api"]
        let certificate = try authority.sign(
            CertificateRequest(key: key, commonName: "api"), names: names, from: 0, until: end)
        let context = try TLSContext(identity: (certificate, key), authorities: [], verification: .none)
        let listener = try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton).childChannelInitializer {
            channel in
            channel.eventLoop.makeCompletedFuture {
                try channel.pipeline.syncOperations.addHandlers(TLSHandler(context, .server), Server())
            }
        }.bind(host: "127.0.0.1", port: 0).get()
        defer { listener.close(promise: nil) }
        let directory = NSTemporaryDirectory() + UUID().uuidString
        try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: true)
        defer { try? FileManager.default.removeItem(atPath: directory) }
        func write(_ name: String, _ text: String) throws {
            try text.write(toFile: "\(directory)/\(name)", atomically: true, encoding: .utf8)
        }
        let cluster = "server: 'https://127.0.0.1:\(listener.localAddress?.port ?? 0)', certificate-authority: ca"
        try write("config", kubeconfig(cluster: cluster + ", tls-server-name: api", user: "tokenFile: token"))
        try write("ca", Authority(commonName: "ca", from: 0, until: end).certificate.pem())
        try write("token", "old\n")
        let client = try await KubernetesClient(kubeconfig: directory + "/config")
        func status() async -> Int? {
            do { return try await client.send("GET", "/") == true ? 200 : nil } catch {
                return (error as? KubernetesError)?.status
            }
        }
        #expect(await status() == 0)
        try write("ca", authority.certificate.pem())
        #expect(await status() == 401)
        try write("token", "new\n")
        #expect(await status() == 200)
        try write("config", kubeconfig(cluster: cluster, user: "tokenFile: token"))
        #expect(await status() == 0)
    }

    @Test func aKubeconfigMayHaveInlineDataAndAnIPv6Server() throws {
        let text = kubeconfig(
            cluster: "server: 'https://[2001:db8::1]/k8s/', certificate-authority-data: Y2E=",
            user: "client-certificate: crt, client-key: /key")
        let config = try Kubeconfig(text, path: "/etc/config")
        #expect((config.host, config.port, config.pathPrefix) == ("2001:db8::1", 443, "/k8s"))
        #expect(
            [config.authority, config.certificate, config.key] == [.inline("ca"), .file("/etc/crt"), .file("/key")])
    }

    @Test func aKubeconfigAndItsTokenMayHaveByteOrderMarks() throws {
        let directory = NSTemporaryDirectory() + UUID().uuidString
        try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: true)
        defer { try? FileManager.default.removeItem(atPath: directory) }
        let path = directory + "/config"
        let text = kubeconfig(
            cluster: "server: 'https://a', certificate-authority-data: Y2E=", user: "tokenFile: token")
        try text.write(toFile: path, atomically: false, encoding: .utf16)
        try Data("\u{feff}secret".utf8).write(to: URL(fileURLWithPath: directory + "/token"))
        #expect(try Kubeconfig(Kubeconfig.Source.file(path).read(), path: path).token?.read() == "secret")
        try "secret".write(toFile: directory + "/token", atomically: false, encoding: .utf16LittleEndian)
        let error = #expect(throws: KubernetesError.self) { try Kubeconfig.Source.file(directory + "/token").read() }
        #expect(error?.description.contains("save it as UTF-8") == true)
    }

    @Test(arguments: [
        ("server: 'https://a', certificate-authority: ca", "exec: {command: x}", "'exec'"),
        ("server: 'https://a', insecure-skip-tls-verify: true", "token: t", "verified"),
        ("server: 'http://a', certificate-authority: ca", "token: t", "URL"),
        ("server: 'https://a', certificate-authority: ca", "client-key: k", "credentials"),
    ])
    func anUnusableKubeconfigIsRefused(cluster: String, user: String, reason: String) {
        let error = #expect(throws: KubernetesError.self) {
            try Kubeconfig(kubeconfig(cluster: cluster, user: user), path: "/c")
        }
        #expect(error?.description.contains(reason) == true)
    }
}
