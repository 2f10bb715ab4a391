// SPDX-License-Identifier: Apache-2.0
import ArgumentParser
import Fields
import Topology

/// Shell completion. Names come from the node that the command line selects.
extension CompletionKind {
    static let objectKinds = list(ObjectKind.all.map(\.name))

    /// Names of the kind that stands earlier on the line.
    static let objectNames = custom { words, index, prefix in
        await NameCompletion(words: words, prefix: prefix).names(of: NameCompletion.kinds(in: words.prefix(index)))
    }

    static let ports = names(of: Port.kind)
    static let devices = names(of: Bridge.kind, Router.kind)
    static let bridges = names(of: Bridge.kind)
    static let pools = names(of: Pool.kind)
    static let hosts = names(of: Host.kind)
    static let tenants = names(of: TenantSettings.kind)

    static func names(of kinds: ObjectKind...) -> CompletionKind {
        custom { words, _, prefix in await NameCompletion(words: words, prefix: prefix).names(of: kinds) }
    }
}

/// Looks up the names that continue a word. Any failure gives no names, because an error would garble the user's line.
private struct NameCompletion {
    let words: [String]
    let prefix: String

    /// The shell blocks meanwhile.
    private static let timeout = Duration.seconds(2)

    /// The kinds whose names may follow the words.
    static func kinds(in words: ArraySlice<String>) -> [ObjectKind] {
        for word in words.reversed() {
            switch word {
            case "workload", "workloads": return [Port.kind]
            case "node", "nodes": return [Host.kind]
            case "route", "routes", "vip", "vips", "published": return [Router.kind]
            case "lease", "leases": return [Bridge.kind]
            default: if let kind = try? Objects.kind(word) { return [kind] }
            }
        }
        return []
    }

    /// The connection options on the line, without the command's own.
    private var connectionArguments: [String] {
        // Bash splits words at `=` and `:`; other shells don't.
        let joined = words.joined(separator: "\0").replacing("\0:\0", with: ":")
        let words = joined.split { $0 == "\0" || $0 == "=" }.map(String.init)
        return zip(words, words.dropFirst()).map { [$0, $1] }
            .filter { $0[0].hasPrefix("--") && (try? ClientOptions.parse($0)) != nil }.flatMap { $0 }
    }

    func names(of kinds: [ObjectKind]) async -> [String] {
        let lookup = Task { try await list(kinds) }
        let timer = Task {
            try await Task.sleep(for: Self.timeout)
            lookup.cancel()
        }
        defer { timer.cancel() }
        return matches(among: (try? await lookup.value) ?? [])
    }

    /// Full names, or else short ones.
    private func matches(among names: [String]) -> [String] {
        // The shell evaluates what it gets, and the names come from the network.
        let valid = names.filter { $0.split(separator: "/").allSatisfy { isValidName($0) } }
        let full = valid.filter { $0.hasPrefix(prefix) }
        if !full.isEmpty { return full }
        return Set(valid.compactMap { $0.split(separator: "/").last.map(String.init) }).filter { $0.hasPrefix(prefix) }
            .sorted()
    }

    private func list(_ kinds: [ObjectKind]) async throws -> [String] {
        let client = try ClientOptions.parse(connectionArguments)
        let tenant = prefix.firstIndex(of: "/").map { String(prefix[..<$0]) }
        var objects: [Value] = []
        for kind in kinds { objects += try await Objects.list(client, kind, given(["tenant": tenant, "stale": true])) }
        return objects.compactMap { $0["name"]?.text }
    }
}
