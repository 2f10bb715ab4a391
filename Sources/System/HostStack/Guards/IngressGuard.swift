// SPDX-License-Identifier: Apache-2.0
import Linux
import Netlink

/// Keeps frames received on interfaces from the host's own network stack. Only the userspace engine needs this, because openvswitch
/// takes frames from the stack by itself. Each interface has an nftables chain at its ingress that drops all frames. The chains are
/// in a table of Selvage's own. Packet sockets receive frames before the chain (linux/netfilter/nf_tables.h).
///
/// Belongs to one thread at a time.
package struct IngressGuard: Sendable {
    private static let table = NFTables.Table(.netdev, "selvage")

    private let tables: NFTables

    /// Opens a socket in this thread's network namespace. Throws if the kernel has no nftables.
    package init() throws { tables = try NFTables() }

    /// State of an existing chain.
    package struct Chain: Sendable, Equatable {
        /// Whether the chain is at the ingress of the interface that it is named after, and drops frames that no rule accepts.
        package var isClosed: Bool
        /// Number of rules. Each lets one VLAN pass.
        package var rules: Int

        package init(isClosed: Bool = true, rules: Int = 0) { (self.isClosed, self.rules) = (isClosed, rules) }
    }

    /// All chains of the table, by interface.
    package func chains() throws -> [String: Chain] {
        let list = try tables.socket.list(Self.table.message(.getChain), "list nftables chains", Self.read)
        return Dictionary(list.map { ($0.interface, $0.chain) }, uniquingKeysWith: { _, last in last })
    }

    /// Closes an interface to the host's stack. Frames of these VLANs pass, but the stack sees only what the VLANs' own interfaces receive.
    package func close(_ interface: String, except vlans: Set<VLANTag> = []) throws {
        let known = chain(of: interface)
        // Keep a chain that is right: replacing it takes a grace period of RCU, and a restarted node would wait for one for each
        // port. A chain with rules is replaced, because the VLANs that an earlier run let pass are unknown.
        if known == Chain(), vlans.isEmpty { return }
        let chain = Self.table.chain(interface, hook: 0, priority: 0, device: interface, accepts: false)
        // Replace the old chain in the same transaction, so that no frame passes in between.
        let old = known == nil ? [] : [deletion(interface)]
        try tables.commit(
            [Self.table.message(.newTable)] + old + [chain] + vlans.sorted().map { pass($0, interface) },
            "isolate \(interface) from the host's network stack")
    }

    /// Opens interfaces to the host's stack again, all or none.
    package func open(_ interfaces: [String]) throws {
        try tables.commit(
            interfaces.map(deletion), "release \(interfaces.joined(separator: ", ")) to the host's network stack"
        )
    }

    // MARK: - Messages

    private func deletion(_ interface: String) -> NetlinkMessage {
        Self.table.message(.deleteChain, chain: interface)
    }

    private func chain(of interface: String) -> Chain? {
        var request = Self.table.message(.getChain, chain: interface)
        var chain: Chain?
        try? tables.socket.request(&request, "look for the chain of \(interface)") { chain = Self.read($0)?.chain }
        return chain
    }

    private static func read(_ reader: NetlinkReader) -> (interface: String, chain: Chain)? {
        var (table, name, interface) = ("", "", "")
        var (policy, rules): (UInt32?, UInt32) = (nil, 0)
        reader.forEachAttribute(from: 4) { type, value in
            switch type {
            case 1: table = value.text
            case 3: name = value.text
            case 4:  // NFTA_CHAIN_HOOK, and in it NFTA_HOOK_DEV
                NetlinkReader.forEachAttribute(value) { type, value in if type == 3 { interface = value.text } }
            case 5: policy = value.number()
            case 6: rules = UInt32(bigEndian: value.number() ?? 0)
            default: break
            }
        }
        guard table == Self.table.name else { return nil }
        return (name, Chain(isClosed: policy == 0 && interface == name, rules: Int(rules)))
    }

    /// A rule that accepts the frames of a VLAN. Rules see the tag as it was on the wire, 12 bytes into the frame.
    private func pass(_ vlan: VLANTag, _ interface: String) -> NetlinkMessage {
        let tag = UInt32(vlan.tpid) << 16 | UInt32(vlan.id)
        // The mask leaves out the priority.
        let match = NFTMatch(.linkHeader(offset: 12), tag.bigEndian, mask: UInt32(0xffff_0fff).bigEndian)
        return Self.table.rule(in: interface, [match], accepts: true)
    }
}
