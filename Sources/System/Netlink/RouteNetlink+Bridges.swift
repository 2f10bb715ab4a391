// SPDX-License-Identifier: Apache-2.0
import CNetlink
import Glibc
import Linux
import Wire

extension RouteNetlink {
    /// Makes a Linux bridge deliver a MAC's frames to its own interface instead of flooding them, or undoes that.
    package func setLocalEntry(_ mac: MACAddress, isPresent: Bool, onBridge index: Int32) throws {
        // RTM_NEWNEIGH with NLM_F_CREATE and NLM_F_REPLACE, or RTM_DELNEIGH; NUD_PERMANENT; NTF_SELF.
        var message = isPresent ? NetlinkMessage(type: 28, flags: 0x500) : NetlinkMessage(type: 29)
        message.append(
            ndmsg(
                ndm_family: UInt8(AF_BRIDGE), ndm_pad1: 0, ndm_pad2: 0, ndm_ifindex: index, ndm_state: 0x80,
                ndm_flags: 2, ndm_type: 0))
        message.attribute(2, bytes: (0..<6).map { UInt8(truncatingIfNeeded: mac.bits >> UInt64(40 - 8 * $0)) })
        do {
            try socket.request(&message, "\(isPresent ? "add" : "remove") the bridge's FDB entry for \(mac)")
        } catch let error as SystemError where !isPresent && [ENOENT, ENODEV].contains(error.code) {}
    }
}
