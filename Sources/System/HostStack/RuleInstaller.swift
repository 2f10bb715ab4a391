// SPDX-License-Identifier: Apache-2.0
import Linux
import Netlink
import Wire

/// Installs a ``RuleSet``, and notices any change that another program makes to it.
struct RuleInstaller {
    let tool: HostTool
    /// `nil` without nftables in the kernel. A host that needs no rules needn't have it, nor the program nft.
    let tables = try? NFTables()
    private let monitor = try? RuleMonitor()
    /// The rules in force, and how the kernel stored them; `nil` at the start, and while they are damaged.
    private var installed: (rules: RuleSet, snapshots: [NFTables.Snapshot?])?
    /// The programs that may have damaged the rules, until these are restored.
    private(set) var suspects: Set<String> = []
    /// Counts the changes of all programs' tables.
    private(set) var generation = 0

    init(tool: HostTool) { self.tool = tool }

    /// Returns whether the rules are known to be intact.
    mutating func verify() -> Bool {
        let authors = monitor?.authors() ?? []
        if !authors.isEmpty {
            generation += 1
            if let known = installed?.snapshots, (try? snapshots()) != known { (installed, suspects) = (nil, authors) }
        }
        return installed != nil
    }

    /// Returns a report if that repaired damage.
    ///
    /// - Parameter hasOtherLinks: the kernel may remove a link's chains with it, so the old rules aren't known then.
    @available(*, noasync)
    mutating func install(_ rules: RuleSet, hasOtherLinks: Bool) throws -> HostReport? {
        if installed?.rules == rules, !hasOtherLinks { return nil }
        if installed == nil, rules.isEmpty, !hasOtherLinks, case let found = try snapshots(),
            found.allSatisfy({ $0 == nil })
        {
            installed = (rules, found)
        } else {
            let old = hasOtherLinks ? nil : installed?.rules
            do { try write(rules, after: old) } catch  where old != nil || installed == nil && !suspects.isEmpty {
                // Another program may have flushed the rules a moment ago.
                try write(rules, after: nil)
            }
        }
        let authors = exchange(&suspects, with: [])
        let text = " changed the rules for host egress, attachments and published ports: they were restored"
        return authors.isEmpty ? nil : HostReport(.rules, HostReport.authors(authors) + text)
    }

    @available(*, noasync)
    private mutating func write(_ rules: RuleSet, after old: RuleSet?) throws {
        try tool.run(["nft", "--file", "/proc/self/fd/0"], input: rules.script(after: old))
        installed = nil
        let found = try snapshots()
        guard rules.matches(found) else {
            suspects.formUnion(monitor?.authors() ?? [])
            throw Explanation("another program keeps changing the table \(RuleSet.packetTable)")
        }
        installed = (rules, found)
    }

    private func snapshots() throws -> [NFTables.Snapshot?] { try RuleSet.names.map { try tables?.snapshot(of: $0) } }
}
