// SPDX-License-Identifier: Apache-2.0
import Answers
import Fields
import Wire

/// A node's reply to health checks that are meant for kube-proxy. Times are seconds since the Unix epoch.
struct NodeHealth {
    private(set) var isReady = false
    private var families: [AddressFamily] = []
    /// When the datapath last applied a change, or had none to apply.
    private var lastUpdated: Int64 = 0
    private var appliedRevision: UInt64?

    /// - Parameters:
    ///   - families: those of the pod network.
    ///   - revisions: of the topology in the datapath, and of the node's newest one.
    mutating func update(
        isReady: Bool, families: [AddressFamily], revisions: (applied: UInt64, newest: UInt64), now: Int64
    ) {
        (self.isReady, self.families) = (isReady, families)
        if revisions.applied != appliedRevision || revisions.applied >= revisions.newest { lastUpdated = now }
        appliedRevision = revisions.applied
    }

    func json(at now: Int64) -> String {
        // One datapath serves both families.
        let state: Value = ["lastUpdated": .string(rfc3339(lastUpdated)), "healthy": .boolean(isReady)]
        var status: Value = [:]
        for family in families { status[family == .ipv4 ? "IPv4" : "IPv6"] = state }
        let reply = state.merging(["currentTime": .string(rfc3339(now)), "status": status])
        return String(decoding: reply.json, as: UTF8.self)
    }
}
