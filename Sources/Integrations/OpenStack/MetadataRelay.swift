// SPDX-License-Identifier: Apache-2.0
import Agent
import Client
import NIOHTTP1
import Neutron
import Simulation
import Store
import Synchronization
import TLS
import Topology
import Wire

/// Passes requests for metadata on to Nova, in the name of the instance whose port they came by. Of the machine's own
/// bytes only method, target and body go along.
package final class MetadataRelay: Sendable {
    private let replica: Replica
    private let onFull: @Sendable (PortPath) -> Void
    /// Requests under way, by port.
    private let open = Mutex<[PortPath: Int]>([:])

    private static let mostOfPort = 4
    private static let mostPorts = 256
    private static let timeoutSeconds: Int64 = 30

    /// - Parameter onFull: called for each request that is refused because too many are unanswered.
    package init(_ replica: Replica, onFull: @escaping @Sendable (PortPath) -> Void) {
        (self.replica, self.onFull) = (replica, onFull)
    }

    /// The HTTP response for the machine.
    package func answer(_ question: PageQuestion, of port: PortPath) async -> [UInt8] {
        let topology = replica.state.topology
        guard let nova = DriverSettings(topology)?.nova, let instance = Instance(at: port, in: topology),
            // An instance that routes must not get its pages for its clients.
            topology.ports[port]?.addresses.contains(where: { $0.address == question.client.address }) == true,
            ["GET", "POST"].contains(question.request.method)
        else { return MetadataRequest.head("404 Not Found") }
        guard admit(port) else {
            onFull(port)
            return MetadataRequest.head("503 Service Unavailable")
        }
        defer { open.withLock { $0[port] = $0[port].flatMap { $0 > 1 ? $0 - 1 : nil } } }
        do {
            let response = try await Self.fetch(question, of: instance, from: nova)
            switch response.status {
            case 403: report("rejects the request signature")
            case 500...: report("responds with status \(response.status)")
            default: report(nil)
            }
            return MetadataRequest.head(
                "\(response.status) \(HTTPResponseStatus(statusCode: response.status).reasonPhrase)",
                type: response.headers["content-type"] ?? "text/plain", length: response.body.count) + response.body
        } catch is ResponseTooLarge {
            // One instance's oversized user data is no failure of the service, so it raises no alarm.
            return MetadataRequest.head("502 Bad Gateway")
        } catch {
            report("fails (\(error))")
            return MetadataRequest.head("502 Bad Gateway")
        }
    }

    private func admit(_ port: PortPath) -> Bool {
        open.withLock { open in
            guard open[port].map({ $0 < Self.mostOfPort }) ?? (open.count < Self.mostPorts) else { return false }
            open[port, default: 0] += 1
            return true
        }
    }

    private func report(_ problem: String?) {
        let remedy = "read Nova's log, and check metadata_url and metadata_secret of Neutron's driver"
        replica.alarms.set(.metadata, problem.map { Alarm(.metadata, "Nova's metadata service \($0)", remedy: remedy) })
    }

    private static func fetch(_ question: PageQuestion, of instance: Instance, from nova: DriverSettings.Nova)
        async throws -> APIClient.Response
    {
        var target = APIClient.Target.plain(host: nova.host, port: nova.port)
        if let pem = nova.authorities {
            let context = try TLSContext(
                identity: nil, authorities: Certificate.all(pem: pem), verification: .required, oldest: .tls12)
            target = .tls(host: nova.host, port: nova.port, context, name: nova.host)
        }
        let signature = Cryptography.hmac(Array(instance.id.utf8), key: Array(nova.secret.utf8))
        let fields = [
            ("X-Instance-ID", instance.id), ("X-Instance-ID-Signature", hexadecimal(signature)),
            ("X-Tenant-ID", instance.project), ("X-Forwarded-For", "\(question.client.address)"),
        ]
        let request = question.request
        return try await APIClient(target, timeoutSeconds: timeoutSeconds, maxBodyBytes: PageQuestion.longestPage)
            .send(request.method, request.target, headers: fields, body: request.body, type: "application/octet-stream")
    }
}
