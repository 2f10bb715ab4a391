// SPDX-License-Identifier: Apache-2.0
import Fields
import TLS
import Topology

/// The name of a Kubernetes resource. Nodes and namespaces have an empty namespace.
package struct ResourceName: Sendable, Hashable, Comparable, CustomStringConvertible {
    package var namespace: String
    package var name: String

    package init(_ namespace: String, _ name: String) { (self.namespace, self.name) = (namespace, name) }

    package init(of resource: Value) {
        self.init(resource["metadata"]?["namespace"]?.text ?? "", resource["metadata"]?["name"]?.text ?? "")
    }

    /// Whether Kubernetes could have given a namespaced resource this name. Others wouldn't survive the trip through ``Origin``.
    var isValid: Bool {
        func isLabel(_ text: String) -> Bool {
            !text.isEmpty && text.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || $0 == "-") }
        }
        return isLabel(namespace) && namespace.utf8.count <= 63 && isLabel(name.filter { $0 != "." })
            && name.utf8.count <= 253
    }

    package var description: String { namespace.isEmpty ? name : "\(namespace)/\(name)" }

    package static func < (a: Self, b: Self) -> Bool { (a.namespace, a.name) < (b.namespace, b.name) }
}

/// The resource that a Selvage object was made for, as in `service:default/web`. See ``Ownership/origin``.
package struct Origin: Sendable, Hashable, Comparable, CustomStringConvertible {
    /// The kinds of resources, as kubectl spells them.
    package enum Kind: String, Sendable {
        case namespace, node, pod, service
        case policy = "networkpolicy"
        case clusterPolicy = "clusternetworkpolicy"
        /// All ClusterNetworkPolicies of one tier.
        case tier
    }

    package var kind: Kind
    package var name: ResourceName

    package init(_ kind: Kind, _ name: ResourceName) { (self.kind, self.name) = (kind, name) }

    package init(_ kind: Kind, _ name: String) { self.init(kind, ResourceName("", name)) }

    package init?(_ text: String) {
        let halves = text.split(separator: ":", maxSplits: 1)
        guard halves.count == 2, let kind = Kind(rawValue: String(halves[0])) else { return nil }
        let parts = halves[1].split(separator: "/", maxSplits: 1).map(String.init)
        guard let name = parts.last else { return nil }
        self.init(kind, ResourceName(parts.count == 2 ? parts[0] : "", name))
    }

    package var description: String { "\(kind.rawValue):\(name)" }

    package static func < (a: Self, b: Self) -> Bool { (a.kind.rawValue, a.name) < (b.kind.rawValue, b.name) }
}

/// The names of Selvage objects. Kubernetes' names have no underscore, and those of namespaces no dot, so no two collide.
package enum ObjectNames {
    /// The security groups of all pods, and of the nodes' attachments.
    package static let pods = "kubernetes_pods"
    package static let nodes = "kubernetes_nodes"

    package static func host(ofNode name: String) -> String { fitted(name) }

    package static func port(ofPod pod: ResourceName) -> String { fitted("\(pod.name).\(pod.namespace)") }

    /// A pod's UID as a port's `uuid`. That of a static pod is a hash without dashes.
    package static func uuid(ofPod uid: String) -> String {
        let own = uid.lowercased().filter { $0 != "-" }
        let digits = Array(
            own.utf8.count == 32 && own.allSatisfy { $0.isASCII && $0.isHexDigit } ? own : digest(uid, bytes: 16))
        return [0..<8, 8..<12, 12..<16, 16..<20, 20..<32].map { String(digits[$0]) }.joined(separator: "-")
    }

    static func name(_ resource: ResourceName, _ suffix: String) -> String {
        fitted("\(resource.name).\(resource.namespace)_\(suffix)")
    }

    static func fitted(_ name: String) -> String {
        isValidName(name) ? name : (isValidName(name.prefix(37)) ? name.prefix(37) : "x") + "__" + digest(name)
    }

    /// Cryptographic, because users of one namespace must not be able to choose the name of another's object.
    static func digest(_ text: String, bytes: Int = 12) -> String {
        Cryptography.sha256(Array(text.utf8)).prefix(bytes).map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }
            .joined()
    }
}
