// SPDX-License-Identifier: Apache-2.0
import Fields
import Topology
import Wire

/// A label selector in a canonical form.
struct LabelSelector: Sendable, Hashable {
    private struct Requirement: Hashable {
        var key: String
        /// `nil`: any value. In order.
        var values: [String]?
        var isNegated: Bool

        var value: Value { [.string(key), values.map { .array($0.map(Value.string)) } ?? .null, .boolean(isNegated)] }
    }

    private var requirements: [Requirement] = []

    /// Selects everything.
    init() {}

    init(_ value: Value) throws(Explanation) {
        requirements = (value["matchLabels"]?.members ?? []).map {
            Requirement(key: $0.key, values: [$0.value.text ?? ""], isNegated: false)
        }
        for item in value.list("matchExpressions") {
            guard let key = item["key"]?.text, let operation = item["operator"]?.text,
                ["In", "NotIn", "Exists", "DoesNotExist"].contains(operation)
            else { throw Explanation("a selector has an unknown operator") }
            let values = ["In", "NotIn"].contains(operation) ? item.list("values").compactMap(\.text).sorted() : nil
            requirements.append(
                Requirement(key: key, values: values, isNegated: ["NotIn", "DoesNotExist"].contains(operation)))
        }
        requirements.sort { $0.value.json.lexicographicallyPrecedes($1.value.json) }
    }

    func matches(_ labels: [String: String]) -> Bool {
        requirements.allSatisfy { wanted in
            let isMet = labels[wanted.key].map { wanted.values?.contains($0) ?? true } ?? false
            return isMet != wanted.isNegated
        }
    }

    fileprivate var value: Value { .array(requirements.map(\.value)) }
}

/// A set of pods that policies name. Each becomes a port group: membership is stored with a pod's port, so a new pod changes no
/// rule, and its rights end with its port.
struct PodSelection: Sendable, Hashable {
    enum Scope: Hashable {
        case namespace(String)
        case matching(LabelSelector)
    }

    var scope: Scope
    var pods = LabelSelector()
    /// Selects only pods that have this port.
    var port: NamedPort?

    /// Whether the group exists even without a policy.
    var isWholeNamespace: Bool { if case .namespace = scope { pods == LabelSelector() && port == nil } else { false } }

    /// Equal selections of different policies share their group.
    var group: String {
        var parts = [pods.value, port.map { .string("\($0.transport) \($0.number) \($0.name)") } ?? .null]
        switch scope {
        case .namespace(let name) where isWholeNamespace: return ObjectNames.fitted("\(name)_namespace")
        case .namespace(let name): parts.append(.string(name))
        case .matching(let selector): parts.append(selector.value)
        }
        return "pods_" + ObjectNames.digest(String(decoding: Value.array(parts).json, as: UTF8.self))
    }

    func covers(_ name: String, _ namespace: Namespace?) -> Bool {
        switch scope {
        case .namespace(let own): own == name
        case .matching(let selector): namespace.map { selector.matches($0.labels) } ?? false
        }
    }

    /// For a pod of a namespace that the selection ``covers(_:_:)``.
    func selects(_ pod: Pod) -> Bool { pods.matches(pod.labels) && port.map(pod.ports.contains) != false }
}
