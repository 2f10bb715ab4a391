// SPDX-License-Identifier: Apache-2.0
import Glibc
import Linux

/// Reads and writes nftables over netlink (linux/netfilter/nf_tables.h), where nft(8) is too slow or can't do it.
///
/// Belongs to one thread at a time.
package struct NFTables: Sendable {
    /// `NFPROTO_*`, with the names of nft(8).
    package enum Family: UInt8, Sendable {
        case inet = 1
        case ip, arp
        case netdev = 5
        case bridge = 7
        case ip6 = 10
    }

    /// `NFT_MSG_*`.
    package enum Request: UInt16 {
        case newTable, getTable, deleteTable, newChain, getChain, deleteChain, newRule, getRule
    }

    /// The name of a table, which builds the requests about it.
    package struct Table: Sendable, Hashable, CustomStringConvertible {
        package var family: Family
        package var name: String

        package init(_ family: Family, _ name: String) { (self.family, self.name) = (family, name) }

        package var description: String { "\(family) \(name)" }

        package func message(_ request: Request, chain: String? = nil) -> NetlinkMessage {
            // NLM_F_CREATE, and for rules NLM_F_APPEND.
            let flags: [Request: UInt16] = [.newTable: 0x400, .newChain: 0x400, .newRule: 0xc00]
            var message = NetlinkMessage(type: NFTables.subsystem << 8 | request.rawValue, flags: flags[request] ?? 0)
            message.append((family.rawValue, UInt8(0), UInt16(0)))
            message.attribute(1, name)
            if let chain { message.attribute(request == .newRule || request == .getRule ? 2 : 3, chain) }
            return message
        }

        /// Creates the table so that only the creating socket can change or flush it.
        package var createOwned: NetlinkMessage {
            var header = message(.newTable)
            header.attribute(2, UInt32(2).bigEndian)  // NFTA_TABLE_FLAGS: NFT_TABLE_F_OWNER
            return header
        }

        /// Creates a base chain.
        package func chain(
            _ name: String, type: String = "filter", hook: UInt32, priority: Int32, device: String? = nil,
            accepts: Bool = true
        ) -> NetlinkMessage {
            var chain = message(.newChain, chain: name)
            chain.nest(4) {
                $0.attribute(1, hook.bigEndian)
                $0.attribute(2, priority.bigEndian)
                if let device { $0.attribute(3, device) }
            }
            chain.attribute(5, UInt32(accepts ? 1 : 0).bigEndian)
            chain.attribute(7, type)
            return chain
        }

        /// Appends a rule that transmits frames on another interface. For the netdev family.
        package func rule(in chain: String, _ matches: [NFTMatch], forwardingTo index: Int32) -> NetlinkMessage {
            var rule = message(.newRule, chain: chain)
            rule.nest(4) { list in
                for match in matches { match.encode(into: &list) }
                list.expression("immediate", [1: 1]) { $0.nest(2) { $0.attribute(1, index) } }
                list.expression("fwd", [1: 1])
            }
            return rule
        }

        /// Appends a rule that accepts or drops.
        package func rule(in chain: String, _ matches: [NFTMatch], accepts: Bool) -> NetlinkMessage {
            var rule = message(.newRule, chain: chain)
            rule.nest(4) { list in
                for match in matches { match.encode(into: &list) }
                list.expression("immediate", [1: 0]) { verdict in
                    verdict.nest(2) { $0.nest(2) { $0.attribute(1, UInt32(accepts ? 1 : 0).bigEndian) } }
                }
            }
            return rule
        }
    }

    /// A table as the kernel has it. Any change, even a reload of the same rules, gives another value.
    package struct Snapshot: Sendable, Equatable {
        package fileprivate(set) var ruleCounts: [String: Int] = [:]
        fileprivate var digest = 0
    }

    static let subsystem: UInt16 = 10

    package let socket: NetlinkSocket

    package init() throws { socket = try NetlinkSocket(protocol: 12) }  // NETLINK_NETFILTER

    /// Sends messages that take effect together or not at all.
    package func commit(_ messages: [NetlinkMessage], _ action: String) throws {
        try socket.requestBatch([Self.batchBegin] + messages + [Self.batchEnd], acknowledged: messages.count, action)
    }

    /// Throws if the kernel would refuse the messages. It rolls back a batch without an end, as for `nft --check`.
    package func check(_ messages: [NetlinkMessage], _ action: String) throws {
        try socket.requestBatch([Self.batchBegin] + messages, acknowledged: messages.count, action)
    }

    private static var batchBegin: NetlinkMessage { batchMarker(0x10) }
    private static var batchEnd: NetlinkMessage { batchMarker(0x11) }

    private static func batchMarker(_ type: UInt16) -> NetlinkMessage {
        var marker = NetlinkMessage(type: type)
        marker.append((UInt16(0), subsystem.bigEndian))
        return marker
    }

    package func exists(_ table: Table, chain: String? = nil) -> Bool {
        get(table.message(chain == nil ? .getTable : .getChain, chain: chain)) != nil
    }

    package func dropsByDefault(_ table: Table, chain: String) -> Bool {
        get(table.message(.getChain, chain: chain))?[5] == [0, 0, 0, 0]  // NFTA_CHAIN_POLICY
    }

    /// Identifies the rules of a chain, whatever their counters are.
    package func ruleHandles(_ table: Table, chain: String) throws -> [[UInt8]] {
        try socket.list(table.message(.getRule, chain: chain), "list the rules of \(table)") { Self.attributes($0)[3] }
    }

    /// `nil` if there is no such table. Elements of sets are left out: those of anonymous and constant sets can't change.
    package func snapshot(of table: Table) throws -> Snapshot? {
        guard let header = get(table.message(.getTable)) else { return nil }
        var (snapshot, hasher) = (Snapshot(), Hasher())
        hasher.combine(header)
        let chains = try socket.list(table.message(.getChain), "list the chains of \(table)", Self.attributes)
        for chain in chains where chain[1] == header[1] {
            hasher.combine(chain)
            snapshot.ruleCounts[chain[3, default: []].withUnsafeBytes { $0.text }] = 0
        }
        for rule in try socket.list(table.message(.getRule), "list the rules of \(table)", Self.attributes) {
            // NFTA_RULE_HANDLE and NFTA_RULE_EXPRESSIONS.
            hasher.combine([rule[3], rule[4]])
            snapshot.ruleCounts[rule[2, default: []].withUnsafeBytes { $0.text }, default: 0] += 1
        }
        snapshot.digest = hasher.finalize()
        return snapshot
    }

    private func get(_ request: NetlinkMessage) -> [UInt16: [UInt8]]? {
        var request = request
        var found: [UInt16: [UInt8]]?
        try? socket.request(&request, "read nftables") { found = Self.attributes($0) }
        return found
    }

    /// Without empty attributes, which are padding.
    private static func attributes(_ reader: NetlinkReader) -> [UInt16: [UInt8]] {
        var all: [UInt16: [UInt8]] = [:]
        reader.forEachAttribute(from: 4) { if !$1.isEmpty { all[$0] = Array($1) } }
        return all
    }
}
