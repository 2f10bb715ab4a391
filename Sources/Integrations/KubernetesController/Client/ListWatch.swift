// SPDX-License-Identifier: Apache-2.0
import Fields
import Glibc
import Kubernetes

/// Follows one collection by list and watch, as in "Efficient detection of changes" of Kubernetes' API concepts.
package struct ListWatch<Object: Sendable & Equatable>: Sendable {
    enum Request: Equatable {
        case list(continuing: String?)
        case watch(from: String)
    }

    private let decode: @Sendable (Value) -> Object?
    private(set) var next = Request.list(continuing: nil)
    private(set) var hasListed = false
    private(set) var objects: [ResourceName: Object] = [:]
    /// The pages so far. They count only once the list is complete.
    private var listed: [ResourceName: Object] = [:]
    /// For each changed object, the value that the consumer knows. So churn can't grow it beyond the objects.
    private var taken: [ResourceName: Object?] = [:]

    package init(decode: @escaping @Sendable (Value) -> Object?) { self.decode = decode }

    mutating func takeChanges() -> [ResourceName: Object?] {
        defer { taken = [:] }
        return Dictionary(uniqueKeysWithValues: taken.keys.map { ($0, objects[$0]) })
    }

    /// - Returns: whether the list is complete.
    package mutating func receive(page: Value) throws -> Bool {
        guard let items = page["items"], items.isArray || items.isNull, let version = Self.version(of: page) else {
            throw KubernetesError("the API server's response isn't a list")
        }
        for item in items.items {
            let (name, object) = (ResourceName(of: item), decode(item))
            // An unchanged object shares its memory with the consumer's copy.
            listed[name] = objects[name] == object ? objects[name] : object
        }
        if let token = page["metadata"]?["continue"]?.text, !token.isEmpty {
            next = .list(continuing: token)
            return false
        }
        for name in Set(objects.keys).union(listed.keys) { _ = set(name, listed[name]) }
        (listed, next, hasListed) = ([:], .watch(from: version), true)
        return true
    }

    /// - Returns: whether an object changed.
    package mutating func receive(event: Value) throws -> Bool {
        let (type, object) = (event["type"]?.text ?? "", event["object"] ?? .null)
        guard ["ADDED", "MODIFIED", "DELETED", "BOOKMARK"].contains(type), let version = Self.version(of: object) else {
            restart()
            throw KubernetesError(
                "the watch failed: \(object["message"]?.text?.prefix(500) ?? "unknown event")",
                status: object["code"]?.text.flatMap { Int($0) } ?? 0)
        }
        next = .watch(from: version)
        return type != "BOOKMARK" && set(ResourceName(of: object), type == "DELETED" ? nil : decode(object))
    }

    /// A watch resumes, unless its version has expired (410) or is ahead of the server's (504). Nor does it after a lost connection:
    /// etcd may have been restored meanwhile, and a watch from a future version stays silent.
    mutating func fail(status: Int) {
        if case .watch = next, ![0, 410, 504].contains(status) { return }
        restart()
    }

    /// Stands in for a list that the server doesn't give. Returns whether that changed anything.
    mutating func settle(isEmpty: Bool) -> Bool {
        let removed = isEmpty ? Array(objects.keys) : []
        for name in removed { _ = set(name, nil) }
        restart()
        return !exchange(&hasListed, with: true) || !removed.isEmpty
    }

    mutating func restart() { (listed, next) = ([:], .list(continuing: nil)) }

    private mutating func set(_ name: ResourceName, _ object: Object?) -> Bool {
        guard objects[name] != object else { return false }
        let known = taken.removeValue(forKey: name) ?? objects[name]
        if known != object { taken.updateValue(known, forKey: name) }
        objects[name] = object
        return true
    }

    private static func version(of object: Value) -> String? {
        object["metadata"]?["resourceVersion"]?.text.flatMap { $0.isEmpty ? nil : $0 }
    }
}

/// Splits the body of a watch into its events, one on each line.
package struct WatchLines {
    /// etcd stores objects of up to 1.5 MiB, and JSON's escapes take six times as much at worst.
    static let lineBytes = 16 << 20
    private var partial: [UInt8] = []

    package init() {}

    package mutating func events(in chunk: [UInt8]) throws -> [Value] {
        var events: [Value] = []
        var start = 0
        while true {
            let end = chunk.withUnsafeBytes { bytes -> Int? in
                guard let base = bytes.baseAddress, let found = memchr(base + start, 10, bytes.count - start) else {
                    return nil
                }
                return UnsafeRawPointer(found) - base
            }
            partial += chunk[start..<(end ?? chunk.count)]
            guard partial.count <= Self.lineBytes else {
                throw KubernetesError("a watch event exceeds \(Self.lineBytes) bytes")
            }
            guard let end else { return events }
            if !partial.isEmpty { events.append(try KubernetesClient.parse(partial)) }
            (partial, start) = ([], end + 1)
        }
    }
}
