// SPDX-License-Identifier: Apache-2.0
import Linux
import Netlink

/// Detects which programs remove openvswitch datapaths in the network namespace where it was opened.
struct DatapathMonitor: Sendable {
    private let socket: NetlinkSocket
    private let family: UInt16
    /// Readable after a datapath was made, changed or removed.
    var descriptor: Int32 { socket.descriptor }

    /// `OVS_DP_CMD_DEL`.
    private static let removed: UInt8 = 2
    /// `NETLINK_GENERIC`.
    private static let genericNetlink: Int32 = 16

    init() throws {
        socket = try NetlinkSocket(protocol: Self.genericNetlink)
        family = try socket.family("ovs_datapath")
        try socket.join(group: "ovs_datapath", of: "ovs_datapath")
    }

    /// Names of the programs that own the netlink sockets with these port IDs. Programs that have ended are missing.
    static func names(of ports: Set<UInt32>) -> Set<String> {
        Set(ports.compactMap { RunningProcess.withNetlinkPort($0, protocol: genericNetlink)?.name })
    }

    /// Port IDs of the netlink sockets that removed a datapath since the last call.
    func removers(of name: String) -> Set<UInt32> {
        var ports: Set<UInt32> = []
        _ = try? socket.drain { reader in
            guard reader.type == family, reader.payload.first == Self.removed else { return }
            // Generic header 4, ovs header 4; OVS_DP_ATTR_NAME.
            reader.forEachAttribute(from: 8) { type, value in
                if type == 1, value.text == name { ports.insert(reader.port) }
            }
        }
        return ports
    }
}
