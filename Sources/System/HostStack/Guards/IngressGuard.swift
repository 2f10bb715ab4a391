// SPDX-License-Identifier: Apache-2.0
import Linux
import Netlink

/// Keeps frames received on interfaces from the host's own network stack. Only the userspace engine needs this, because openvswitch
/// takes frames from the stack by itself. Each interface has an nftables chain at its ingress that drops all frames. The chains are
/// in a table of Selvage's own. Packet sockets receive frames before the chain (linux/netfilter/nf_tables.h).
///
/// Belongs to one thread at a time.
package struct IngressGuard: Sendable {
    private static let batchBegin: UInt16 = 0x10
    private static let batchEnd: UInt16 = 0x11
    private static let subsystem: UInt16 = 10
    private static let newTable = subsystem << 8
    private static let newChain = subsystem << 8 | 3
    private static let getChain = subsystem << 8 | 4
    private static let deleteChain = subsystem << 8 | 5
    private static let newRule = subsystem << 8 | 6
    private static let family: UInt8 = 5
    private static let table = "selvage"
    private static let create: UInt16 = 0x400
    private static let append: UInt16 = 0x800

    private let socket: NetlinkSocket

    /// Opens a socket in this thread's network namespace. Throws if the kernel has no nftables.
    package init() throws {
        socket = try NetlinkSocket(protocol: 12)  // NETLINK_NETFILTER
    }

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
        let list = try socket.list(message(Self.getChain), "list chains of nftables", Self.read)
        return Dictionary(list.map { ($0.interface, $0.chain) }, uniquingKeysWith: { _, last in last })
    }

    /// Closes an interface to the host's stack. Frames of these VLANs pass, but the stack sees only what the VLANs' own interfaces receive.
    package func close(_ interface: String, except vlans: Set<VLANTag> = []) throws {
        let known = chain(of: interface)
        // Keep a chain that is right: replacing it takes a grace period of RCU, and a restarted node would wait for one for each
        // port. A chain with rules is replaced, because the VLANs that an earlier run let pass are unknown.
        if known == Chain(), vlans.isEmpty { return }
        var table = message(Self.newTable, flags: Self.create)
        table.attribute(1, Self.table)
        var chain = message(Self.newChain, flags: Self.create)
        chain.attribute(1, Self.table)
        chain.attribute(3, interface)
        chain.nest(4) { hook in
            hook.attribute(1, UInt32(0))  // ingress
            hook.attribute(2, UInt32(0))  // priority
            hook.attribute(3, interface)
        }
        chain.attribute(5, UInt32(0))  // policy: drop
        chain.attribute(7, "filter")
        // Replace the old chain in the same transaction, so that no frame passes in between.
        let old = known == nil ? [] : [deletion(interface)]
        try send(
            [table] + old + [chain] + vlans.sorted().map { pass($0, interface) },
            "keep frames of \(interface) from this host's own network stack")
    }

    /// Opens interfaces to the host's stack again, all or none.
    package func open(_ interfaces: [String]) throws {
        try send(
            interfaces.map(deletion), "give \(interfaces.joined(separator: ", ")) back to this host's own network stack"
        )
    }

    // MARK: - Messages

    private func deletion(_ interface: String) -> NetlinkMessage {
        var chain = message(Self.deleteChain)
        chain.attribute(1, Self.table)
        chain.attribute(3, interface)
        return chain
    }

    private func chain(of interface: String) -> Chain? {
        var request = message(Self.getChain)
        request.attribute(1, Self.table)
        request.attribute(3, interface)
        var chain: Chain?
        try? socket.request(&request, "look for the chain of \(interface)") { chain = Self.read($0)?.chain }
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
        guard reader.type == newChain, table == Self.table else { return nil }
        return (name, Chain(isClosed: policy == 0 && interface == name, rules: Int(rules)))
    }

    /// A rule that accepts the frames of a VLAN. Rules see the tag as it was on the wire, 12 bytes into the frame.
    private func pass(_ vlan: VLANTag, _ interface: String) -> NetlinkMessage {
        let register = UInt32(1).bigEndian
        func value(_ number: UInt32) -> (inout NetlinkMessage) -> Void { { $0.attribute(1, number.bigEndian) } }
        var rule = message(Self.newRule, flags: Self.create | Self.append)
        rule.attribute(1, Self.table)
        rule.attribute(2, interface)
        rule.nest(4) { list in
            func add(_ name: String, _ fill: (inout NetlinkMessage) -> Void) {
                list.nest(1) { expression in
                    expression.attribute(1, name)
                    expression.nest(2, fill)
                }
            }
            add("payload") { load in
                load.attribute(1, register)
                load.attribute(2, UInt32(0))  // from the Ethernet header
                load.attribute(3, UInt32(12).bigEndian)
                load.attribute(4, UInt32(4).bigEndian)
            }
            add("bitwise") { mask in
                mask.attribute(1, register)
                mask.attribute(2, register)
                mask.attribute(3, UInt32(4).bigEndian)
                mask.nest(4, value(0xffff_0fff))  // without the priority
                mask.nest(5, value(0))
            }
            add("cmp") { comparison in
                comparison.attribute(1, register)
                comparison.attribute(2, UInt32(0))  // equal
                comparison.nest(3, value(UInt32(vlan.tpid) << 16 | UInt32(vlan.id)))
            }
            add("immediate") { verdict in
                verdict.attribute(1, UInt32(0))  // the verdict's register
                verdict.nest(2) { data in data.nest(2, value(1)) }  // NF_ACCEPT
            }
        }
        return rule
    }

    private func message(_ type: UInt16, flags: UInt16 = 0, family: UInt8 = family, resource: UInt16 = 0)
        -> NetlinkMessage
    {
        var message = NetlinkMessage(type: type, flags: flags)
        message.append((family, UInt8(0), resource.bigEndian))
        return message
    }

    /// Sends messages that take effect together or not at all. The last one is acknowledged.
    private func send(_ messages: [NetlinkMessage], _ action: String) throws {
        let begin = message(Self.batchBegin, family: 0, resource: Self.subsystem)
        let end = message(Self.batchEnd, family: 0, resource: Self.subsystem)
        try socket.requestBatch([begin] + messages + [end], acknowledged: messages.count, action)
    }
}
