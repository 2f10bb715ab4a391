// SPDX-License-Identifier: Apache-2.0
import Answers
import Client
import Fields
import Machines
import Topology
import Wire

/// The node of this host, as plugins call it.
struct LocalNode {
    let client: APIClient

    /// - Parameter socket: `nil`: `SELVAGE_SOCKET`, or the service's.
    init(socket: String? = nil) {
        client = APIClient(.socket(socket ?? environment("SELVAGE_SOCKET") ?? "/run/selvage.sock"), timeoutSeconds: 20)
    }

    /// Waits out a restart of the node, but not so long that runtimes give up. The node itself waits out an election.
    func connect(
        _ interface: String, _ request: InterfaceRequest, seconds: Int = 5, awaitsPort: Bool = false,
        awaitsQuorum: Bool = false
    )
        async throws -> GuestSettings
    {
        let deadline = ContinuousClock.now + .seconds(seconds)
        while true {
            do {
                let answer = try await client.call(
                    "PUT", "/v1/interfaces/\(percentEncoded(interface))", body: request.value(.api).json)
                return try Self.settings(Value(json: answer.body))
            } catch {
                if !awaitsQuorum, (error as? APIRefusal)?.type.hasSuffix("no-quorum") == true { throw error }
                let mayPass = Self.isTemporary(error) || awaitsPort && (error as? APIRefusal)?.status == 404
                guard mayPass, ContinuousClock.now < deadline else { throw error }
                try await Task.sleep(for: .milliseconds(200))
            }
        }
    }

    /// Waits until the Kubernetes controller has made the pod's port.
    func connectPod(_ interface: String, _ request: InterfaceRequest) async throws -> GuestSettings {
        do { return try await connect(interface, request, seconds: 15, awaitsPort: true) } catch let refusal
            as APIRefusal where refusal.status == 404
        {
            throw MachineError(
                .notFound, request.port ?? "", "the pod has no port yet",
                "see the pod's Events, and selvage cluster status")
        }
    }

    /// The `uuid` of a pod's port, once the controller has made it.
    func uuid(ofPod port: String) async throws -> String {
        let deadline = ContinuousClock.now + .seconds(15)
        repeat {
            let response = try? await client.call("GET", "/v1/ports/\(port)", query: [("stale", "true")])
            if let uuid = try response.flatMap({ try Value(json: $0.body)["uuid"]?.text }) { return uuid }
            try await Task.sleep(for: .milliseconds(200))
        } while ContinuousClock.now < deadline
        throw MachineError(
            .notFound, port, "the pod has no port yet", "see the pod's Events, and selvage cluster status")
    }

    /// Succeeds without the node too: it collects the port when it is back.
    func release(_ interface: String) async throws {
        do { try await client.call("DELETE", "/v1/interfaces/\(percentEncoded(interface))") } catch
            where Self.isTemporary(error)
        {}
    }

    func interfaces() async throws -> [GuestSettings] {
        try Value(json: await client.call("GET", "/v1/interfaces", query: [("stale", "true")]).body).items.map(
            Self.settings)
    }

    /// Empty if the gateways may lead anywhere.
    func networks(behind interface: String) async -> [Prefix] {
        let list = try? Value(
            json: await client.call("GET", "/v1/interfaces/\(percentEncoded(interface))/networks").body)
        return (list?.items ?? []).compactMap { try? Prefix(parsing: $0.words()) }
    }

    func bridge(_ name: String) async throws -> Value {
        guard let path = DevicePath(name) else {
            throw MachineError(.invalid, "bridge \(name)", "isn't valid", "write tenant/bridge")
        }
        return try Value(json: await client.call("GET", "/v1/bridges/\(path)").body)
    }

    private static func settings(_ value: Value) throws -> GuestSettings {
        try GuestSettings(checking: value, as: "the node's response")
    }

    static func isTemporary(_ error: any Error) -> Bool {
        error is ClientError || (error as? APIRefusal)?.status == 503
    }
}
