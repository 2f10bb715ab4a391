// SPDX-License-Identifier: Apache-2.0
import Linux

/// Features of links, by the names that `ethtool -k` shows (linux/ethtool_netlink.h). Root of a user namespace may set them for the
/// links of its network namespaces.
package struct LinkFeatures {
    private static let set: UInt8 = 12  // ETHTOOL_MSG_FEATURES_SET
    private static let nested: UInt16 = 0x8000

    private let socket: NetlinkSocket
    private let family: UInt16

    /// Opens a socket in this thread's network namespace; throws where the kernel has no netlink interface for ethtool.
    package init() throws {
        socket = try NetlinkSocket(protocol: 16)  // NETLINK_GENERIC
        family = try socket.family("ethtool")
    }

    /// Turns features of a link on or off, and leaves all others as they are.
    package func set(_ names: [String], _ isOn: Bool, of link: String) throws {
        var message = NetlinkMessage(family: family, command: Self.set, version: 1)
        message.nest(1 | Self.nested) { $0.attribute(2, link) }  // ETHTOOL_A_FEATURES_HEADER: DEV_NAME
        message.nest(3 | Self.nested) { wanted in  // ETHTOOL_A_FEATURES_WANTED
            wanted.nest(3 | Self.nested) { bits in  // ETHTOOL_A_BITSET_BITS
                for name in names {
                    bits.nest(1 | Self.nested) { bit in
                        bit.attribute(2, name)
                        if isOn { bit.flag(3) }
                    }
                }
            }
        }
        try socket.request(&message, "turn \(names.joined(separator: ", ")) of \(link) \(isOn ? "on" : "off")")
    }
}
