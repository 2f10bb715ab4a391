// SPDX-License-Identifier: Apache-2.0
import CLinux

/// Detects changes of nftables rules in the network namespace where it was opened, and which programs made them.
package struct RuleMonitor: Sendable {
    private let socket: NetlinkSocket
    /// Readable when rules changed.
    package var descriptor: Int32 { socket.descriptor }

    /// `NFT_MSG_NEWGEN`, which ends each change.
    private static let newGeneration: UInt16 = 10 << 8 | 15

    package init() throws {
        socket = try NetlinkSocket(protocol: 12)  // NETLINK_NETFILTER
        // Some programs change thousands of rules a second. So receive only the message that ends each change.
        cl_netlink_only(socket.descriptor, Self.newGeneration)
        try socket.join(group: 7)  // NFNLGRP_NFTABLES
    }

    /// Names of the programs that changed rules since the last call, without this one.
    package func authors() -> Set<String> {
        var names: Set<String> = []
        _ = try? socket.drain { reader in
            guard reader.type == Self.newGeneration else { return }
            // NFTA_GEN_PROC_NAME, the name of a thread.
            reader.forEachAttribute(from: 4) { type, value in if type == 3 { names.insert(value.text) } }
        }
        return names.filter { !$0.hasPrefix("sel-") && $0 != "selvage" }
    }
}
