// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// The DNS servers that failed to reply, and are asked last. Each tenant has its own entries, since it can cause timeouts
/// by the names that it asks for. Times are monotonic seconds.
struct SilentServers {
    private struct Key: Hashable {
        var tenant: Tag
        var server: IPAddress
    }

    private var nextRetry: [Key: UInt64] = [:]

    private static let maxEntries = 4096
    private static let retrySeconds: UInt64 = 1

    /// The order in which to ask, and the silent servers that get a copy of the query to find out whether they are back.
    mutating func plan(_ servers: [IPAddress], for tenant: Tag, now: UInt64) -> (
        order: [IPAddress], retries: [IPAddress]
    ) {
        let silent = servers.filter { nextRetry[Key(tenant: tenant, server: $0)] != nil }
        if silent.count == servers.count { return (servers, []) }
        let retries = silent.filter { nextRetry[Key(tenant: tenant, server: $0)] ?? 0 <= now }
        for server in retries { record(server, hasReplied: false, for: tenant, now: now) }
        return (servers.filter { !silent.contains($0) } + silent, retries)
    }

    mutating func record(_ server: IPAddress, hasReplied: Bool, for tenant: Tag, now: UInt64) {
        if nextRetry.count >= Self.maxEntries { nextRetry = [:] }
        nextRetry[Key(tenant: tenant, server: server)] = hasReplied ? nil : now + Self.retrySeconds
    }
}
