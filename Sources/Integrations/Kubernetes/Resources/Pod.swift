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
    let host: String
    private(set) var quality = PortQuality()
    /// The parts that have no effect.
    private(set) var problems: [String] = []

    /// `nil` for a pod that isn't scheduled, has ended, or uses its host's network.
    package init?(_ value: Value) {
        guard let spec = value["spec"], spec["nodeName"]?.text?.isEmpty == false, spec["hostNetwork"] != true,
            !["Succeeded", "Failed"].contains(value["status"]?["phase"]?.text)
        else { return nil }
        (uid, labels) = (value.uid, value.labels)
        // The runtime knows a static pod by the hash of its file.
        uuid = ObjectNames.uuid(ofPod: value.annotation("kubernetes.io/config.mirror") ?? uid)
        host = ObjectNames.host(ofNode: spec["nodeName"]?.text ?? "")
        let containers =
            spec.list("containers") + spec.list("initContainers").filter { $0["restartPolicy"] == "Always" }
        ports = Set(
            containers.flatMap { $0.list("ports") }.compactMap { NamedPort($0, number: "containerPort") }.filter {
                !$0.name.isEmpty
            })
        quality.egress = limit("kubernetes.io/egress-bandwidth", of: value)
        quality.ingress = limit("kubernetes.io/ingress-bandwidth", of: value)
    }

    private mutating func limit(_ annotation: String, of value: Value) -> RateLimit? {
        guard let text = value.annotation(annotation) else { return nil }
        guard let bits = Self.quantity(text), bits > 0 else {
            problems.append("the annotation \(annotation) is ignored; write bits per second, such as 10M")
            return nil
        }
        let rates = RateLimit.rates
        return RateLimit(kilobits: UInt32(min(max(bits / 1000, Double(rates.lowerBound)), Double(rates.upperBound))))
    }

    /// Reads Kubernetes' notation for amounts, such as `1.5M`, `100Mi` and `1e6`.
    static func quantity(_ text: String) -> Double? {
        var (number, factor) = (text[...], 1.0)
        for (power, unit) in zip(1..., ["k", "M", "G", "T", "P"]) {
            for (suffix, base) in [(unit, 1000), (unit.uppercased() + "i", 1024)] where text.hasSuffix(suffix) {
                number = text.dropLast(suffix.count)
                factor = Double(Array(repeating: base, count: power).reduce(1, *))
            }
        }
        guard number.allSatisfy("0123456789.eE+".contains), let value = Double(number) else { return nil }
        return value * factor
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
    /// A port group of the tenant that all its pods are in.
    let portGroup: String?

    static let portGroupAnnotation = "selvage/port-group"

    package init(_ value: Value) {
        labels = value.labels
        portGroup = value.annotation(Self.portGroupAnnotation).flatMap { $0.isEmpty ? nil : $0 }
    }
}

/// The addresses, labels and zone of a Node, and whether it should announce those of load balancers.
package struct NodeAddresses: Sendable, Equatable {
    let addresses: [IPAddress]
    let labels: [String: String]
    let zone: String?
    let isStandby: Bool

    package init(_ value: Value) {
        addresses = (value["status"]?.list("addresses") ?? []).compactMap { $0["address"]?.address }
        labels = value.labels
        zone = labels["topology.kubernetes.io/zone"]
        isStandby =
            value["spec"]?["unschedulable"] == true
            || value.labels["node.kubernetes.io/exclude-from-external-load-balancers"] != nil
    }
}

extension Value {
    func list(_ key: String) -> [Value] { self[key]?.items ?? [] }

    var uid: String { self["metadata"]?["uid"]?.text ?? "" }
    /// RFC 3339 in UTC, so that earlier times sort first.
    var created: String { self["metadata"]?["creationTimestamp"]?.text ?? "" }
    var labels: [String: String] {
        Dictionary((self["metadata"]?["labels"]?.members ?? []).map { ($0.key, $0.value.text ?? "") }) { $1 }
    }
    /// The value of the first of these annotations that exists.
    func annotation(_ keys: String...) -> String? {
        keys.compactMap { self["metadata"]?["annotations"]?[$0]?.text }.first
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
