// SPDX-License-Identifier: Apache-2.0
import FlowTables
import Wire

/// The messages that wait for a packet thread. Pure.
///
/// A thread that falls behind loses frames and hints, but no change: invalidations are merged, and if they name too many tags,
/// all flows are re-evaluated. The other messages come once in a run, or have a thread that waits for the reply.
struct Mailbox {
    private(set) var messages: [PacketThread.Message] = []
    /// Invalidations beyond the limits.
    private(set) var mergedTags: Set<Tag> = []
    private(set) var invalidatesAll = false
    private(set) var dropped = 0
    private var queuedTags = 0

    mutating func post(_ message: PacketThread.Message) {
        let isFull = messages.count >= AgentLimits.mailboxMessages
        switch message {
        case .invalidate(let tags):
            if isFull || queuedTags >= AgentLimits.mailboxTags { return merge(tags) }
            queuedTags += tags.count
        case .unknown, .arrival, .confirm, .deliver, .deliverPage, .deliverAll, .emit, .announceContainers, .announce:
            if isFull { return dropped += 1 }
        case .epoch, .revalidated, .inherit, .reportUse, .refuseNewConnections, .removeHandshakeFlows, .report, .check,
            .count, .rules, .measures, .trafficLog:
            break
        }
        messages.append(message)
    }

    private mutating func merge(_ tags: Set<Tag>) {
        if invalidatesAll { return }
        mergedTags.formUnion(tags)
        if mergedTags.count > AgentLimits.mailboxTags { (mergedTags, invalidatesAll) = ([], true) }
    }
}
