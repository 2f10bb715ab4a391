// SPDX-License-Identifier: Apache-2.0
import Fields
import Topology
import Wire

/// A pod that needs a port. Like the other resources it has only the fields that Selvage reads, so most updates change nothing.
package struct Pod: Sendable, Equatable {
    package let uid: String
    /// See ``ObjectNames/uuid(ofPod:)``.
    let uuid: String
    let labels: [String: String]
    let ports: Set<NamedPort>

    /// `nil` for a pod that isn't scheduled, has ended, or uses its host's network.
    package init?(_ value: Value) {
        guard let spec = value["spec"], spec["nodeName"]?.text?.isEmpty == false, spec["hostNetwork"] != true,
            !["Succeeded", "Failed"].contains(value["status"]?["phase"]?.text)
        else { return nil }
        (uid, labels) = (value.uid, value.labels)
        // The runtime knows a static pod by the hash of its file.
        uuid = ObjectNames.uuid(ofPod: value["metadata"]?["annotations"]?["kubernetes.io/config.mirror"]?.text ?? uid)
        let containers =
            spec.list("containers") + spec.list("initContainers").filter { $0["restartPolicy"] == "Always" }
        ports = Set(
            containers.flatMap { $0.list("ports") }.compactMap { NamedPort($0, number: "containerPort") }.filter {
                !$0.name.isEmpty
            })
    }
}

/// A port of a container, Service or EndpointSlice.
struct NamedPort: Sendable, Hashable {
    var name: String
    var transport: PublishedPort.Transport
    var number: UInt16

    init?(_ value: Value, number key: String = "port") {
        guard let transport = value.transport, let number = value[key]?.port else { return nil }
        (name, self.transport, self.number) = (value["name"]?.text ?? "", transport, number)
    }
}

/// A namespace.
package struct Namespace: Sendable, Equatable {
    let labels: [String: String]

    package init(_ value: Value) { labels = value.labels }
}

/// The addresses of a Node.
package struct NodeAddresses: Sendable, Equatable {
    let addresses: [IPAddress]

    package init(_ value: Value) {
        addresses = (value["status"]?.list("addresses") ?? []).compactMap { $0["address"]?.address }
    }
}

/// The reason why a resource, or a part of it, has no effect.
struct Untranslatable: Error, Equatable, CustomStringConvertible {
    let description: String

    init(_ description: String) { self.description = description }
}

extension Value {
    func list(_ key: String) -> [Value] { self[key]?.items ?? [] }

    var uid: String { self["metadata"]?["uid"]?.text ?? "" }
    /// RFC 3339 in UTC, so that earlier times sort first.
    var created: String { self["metadata"]?["creationTimestamp"]?.text ?? "" }
    var labels: [String: String] {
        Dictionary((self["metadata"]?["labels"]?.members ?? []).map { ($0.key, $0.value.text ?? "") }) { $1 }
    }
    var transport: PublishedPort.Transport? { .init(rawValue: self["protocol"]?.text?.lowercased() ?? "tcp") }
    var port: UInt16? { text.flatMap { UInt16($0) }.flatMap { $0 == 0 ? nil : $0 } }
    var address: IPAddress? { text.flatMap { IPAddress($0) } }

    /// Kubernetes accepts host bits and surrounding spaces.
    var network: Prefix? {
        let parts = (text ?? "").filter { $0 != " " }.split(separator: "/")
        guard parts.count == 2, let address = IPAddress(String(parts[0])), let length = Int(parts[1]),
            (0...address.family.width).contains(length)
        else { return nil }
        return InterfaceAddress(address, length: length).network
    }
}
