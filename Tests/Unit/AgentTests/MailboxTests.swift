// SPDX-License-Identifier: Apache-2.0
import FlowTables
import Testing
import Topology
import Wire

@testable import Agent

@Suite struct MailboxTests {
    private func full() -> Mailbox {
        var mailbox = Mailbox()
        for _ in 0..<AgentLimits.mailboxMessages { mailbox.post(.unknown([])) }
        return mailbox
    }

    @Test func `a full mailbox drops frames but no change`() {
        var mailbox = full()
        mailbox.post(.emit([[0]], port: Tag(bits: 1)))
        mailbox.post(.invalidate([Tag(bits: 2)]))
        mailbox.post(.invalidate([Tag(bits: 2), Tag(bits: 3)]))
        #expect(mailbox.messages.count == AgentLimits.mailboxMessages && mailbox.dropped == 1)
        #expect(mailbox.mergedTags == [Tag(bits: 2), Tag(bits: 3)] && !mailbox.invalidatesAll)
        mailbox.post(.refuseNewConnections)
        #expect(mailbox.messages.count == AgentLimits.mailboxMessages + 1)
    }

    @Test func `too many tags invalidate all flows`() {
        var mailbox = full()
        mailbox.post(.invalidate(Set((0...UInt64(AgentLimits.mailboxTags)).map { Tag(bits: $0) })))
        mailbox.post(.invalidate([Tag(bits: 1)]))
        #expect(mailbox.invalidatesAll && mailbox.mergedTags.isEmpty)
    }
}
